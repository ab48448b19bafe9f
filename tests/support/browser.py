"""Plays the browser of somebody who logs in at Vault, as `BROWSER` names it: `browser.py ADDRESS`.

Vault's page is a program for browsers; it asks the same address of the API with the user's token, and goes where the
answer says. `VAULT_TOKEN` is that token.
"""

from __future__ import annotations

import json
import os
import sys
from urllib.parse import parse_qs, urlencode, urlsplit
from urllib.request import Request, urlopen


def log_in(address: str, token: str) -> str:
    """Agree to a login, and say where the browser goes then."""
    asked = Request(address.replace("/ui/vault/", "/v1/"), headers={"X-Vault-Token": token})
    with urlopen(asked, timeout=10) as response:
        back = json.load(response)
    return f"{parse_qs(urlsplit(address).query)['redirect_uri'][0]}?{urlencode(back)}"


if __name__ == "__main__":
    with urlopen(log_in(sys.argv[1], os.environ["VAULT_TOKEN"]), timeout=10) as page:
        page.read()
