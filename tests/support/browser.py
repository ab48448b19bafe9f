"""A fake browser for logging in through Vault, run via `BROWSER`: `browser.py ADDRESS`.

Vault's login page is a browser application. It requests the same address from the API with the user's token, and
follows the redirect in the response. `VAULT_TOKEN` holds that token.
"""

from __future__ import annotations

import json
import os
import sys
from urllib.parse import parse_qs, urlencode, urlsplit
from urllib.request import Request, urlopen


def log_in(address: str, token: str) -> str:
    """Approve a login, and return the URL to which the browser is redirected."""
    asked = Request(address.replace("/ui/vault/", "/v1/"), headers={"X-Vault-Token": token})
    with urlopen(asked, timeout=10) as response:
        back = json.load(response)
    return f"{parse_qs(urlsplit(address).query)['redirect_uri'][0]}?{urlencode(back)}"


if __name__ == "__main__":
    with urlopen(log_in(sys.argv[1], os.environ["VAULT_TOKEN"]), timeout=10) as page:
        page.read()
