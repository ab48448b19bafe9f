// Signing in with a token, a one-time token or OIDC, and what the current token may do.
import { Code, Facts, Header, Table } from "../components/basic.js";
import { apiUrl, get, send, useApi } from "../lib/api.js";
import { draftsOf } from "../lib/drafts.js";
import { ago } from "../lib/format.js";
import { html, useState } from "../lib/html.js";
import { app, go, here, href, notify, param } from "../lib/state.js";
import { setToken, token } from "../lib/token.js";

const PAGE = "/ui/settings/tokens";
const PENDING = "orch.oidc";

const post = async (path, body, region = param("region")) =>
  (await send("POST", apiUrl(path, { region }), { body, secret: "" })).json();

/** The page to open after signing in. `next` comes from the URL, so it must stay inside the UI. */
function destination() {
  if (app.url.pathname !== PAGE) return here();
  return param("next").startsWith("/ui/") ? param("next") : href("overview");
}

async function startOidc(method) {
  const ClientNonce = crypto.getRandomValues(new Uint32Array(6)).join("-");
  const login = { AuthMethodName: method, ClientNonce, RedirectURI: location.origin + PAGE };
  const { AuthURL } = await post("acl/oidc/auth-url", login);
  sessionStorage.setItem(PENDING, JSON.stringify({ login, next: destination(), region: param("region") }));
  location.assign(AuthURL);
}

/** Exchange the one-time token of `orch ui -authenticate`, or the response of an identity provider, for a token. */
export async function finishSignIn() {
  const [ott, pending] = [param("ott"), JSON.parse(sessionStorage.getItem(PENDING))];
  const response = { State: param("state"), Code: param("code"), Iss: param("iss") };
  const refusal = param("error_description") || param("error");
  sessionStorage.removeItem(PENDING);
  try {
    if (ott) {
      go(here({ ott: "" }), { replace: true });
      setToken((await post("acl/token/onetime/exchange", { OneTimeSecretID: ott })).Token.SecretID);
    } else if (pending && app.url.pathname === PAGE && (response.Code || refusal)) {
      go(PAGE, { replace: true });
      if (refusal) throw new Error(refusal);
      setToken((await post("acl/oidc/complete-auth", { ...pending.login, ...response }, pending.region)).SecretID);
      go(pending.next, { replace: true });
    }
  } catch (error) {
    app.signInError = `Sign-in failed: ${error.message}`;
    if (token()) notify(app.signInError);
  }
}

function Form() {
  const [secret, setSecret] = useState("");
  const [error, setError] = useState(app.signInError);
  const methods = useApi("acl/auth-methods", {}, { once: true }).data ?? [];
  const fail = (failure) => setError(`Sign-in failed: ${failure.message}`);
  function submit(event) {
    event.preventDefault();
    get("ui/session", {}, { secret: secret.trim() }).then(() => {
      app.signInError = "";
      const next = destination();
      setToken(secret.trim());
      go(next, { replace: true });
    }, fail);
  }
  return html`<section class="card signin">
    <h2>Sign in with ${app.session?.Token ? "another" : "an"} ACL token</h2>
    <form class="toolbar" onSubmit=${submit}>
      <input type="password" name="secret" aria-label="Secret ID" placeholder="Secret ID" required autocomplete="off" value=${secret} onInput=${(event) => setSecret(event.target.value)} />
      <button class="primary">Sign in</button>
    </form>
    <div class="toolbar">
      ${methods.filter((method) => method.Type === "OIDC").map(({ Name }) => html`<button onClick=${() => startOidc(Name).catch(fail)}>Sign in with ${Name}</button>`)}
    </div>
    ${error && html`<p class="callout bad" role="alert">${error}</p>`}
    <p class="muted">From a shell that has a token, <code>orch ui -authenticate</code> signs this browser in.</p>
  </section>`;
}

/** No other token gets these drafts, so the user can copy them before signing in again. */
function Unsubmitted({ accessor }) {
  return draftsOf(accessor).map(([id, { text, variables }]) => {
    const label = `Your unsubmitted draft of ${id ?? "a new job"}`;
    return html`<h2>${label}</h2>
      <p>Copy it before you sign in: a draft does not pass to another token.</p>
      <${Code} label=${label}>${text}<//>
      ${variables && html`<${Code} label="${label}: variables">${variables}<//>`}`;
  });
}

export function SignIn() {
  const { Token, Management, Namespaces, Levels } = app.session ?? {};
  if (Management && !Token)
    return html`<${Header} title="Sign in" /><p class="empty">ACLs are disabled, so no token is needed.</p>`;
  return html`
    <${Header} title=${Token ? "Your token" : "Sign in"}>${token() && html`<button onClick=${() => setToken("")}>Sign out</button>`}<//>
    ${app.rejected && html`<p class="callout warn" role="alert">The token has expired or is not valid here. Sign in again to continue on this page.</p>`}
    ${
      Token &&
      html`
      <${Facts} facts=${{
        Name: Token.Name,
        Type: Token.Type,
        Policies: Token.Policies?.join(", "),
        Roles: Token.Roles?.map((role) => role.Name).join(", "),
        Expires: ago(Token.ExpirationTime) || "never",
        "Cluster permissions": Management ? "all" : Levels.join(", ") || "none",
      }} />
      ${
        !Management &&
        html`<${Table} label="Capabilities" rows=${Object.entries(Namespaces)} empty="The token has no capability in any namespace." columns=${{
          Namespace: ([name]) => name,
          Capabilities: ([, held]) => held.join(", "),
        }} />`
      }`
    }
    <${Form} />
    ${app.rejectedAccessor && html`<${Unsubmitted} accessor=${app.rejectedAccessor} />`}`;
}
