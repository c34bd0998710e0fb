"""Finds the secrets in those of an agent's files that do not travel with the tree, so that they stay at home."""

from __future__ import annotations

import re
from typing import Any

from mesh.base.known_secrets import ANY_TOKEN

_SECRET = ANY_TOKEN + r"|-----BEGIN [A-Z ]{0,30}PRIVATE KEY-----(?:[A-Za-z0-9+/=\s]|\\n){40,}"
_URL_PASSWORD = r"://[^/\s:@]{0,200}:[^/\s@$]{1,200}@"
_SECRET_NAME = r"(?i)token|passw|secret|key$|auth|cookie|credential"


def without_tokens(data: bytes) -> bytes:
    """Replace the tokens and private keys in a text file; other files stay as they are."""
    return data if b"\0" in data else re.sub(_SECRET.encode(), b"<secret>", data)


def has_secret(entry: Any) -> bool:
    """Check a permission, a hook or an MCP server for a secret that is written out, and not taken from a variable."""
    if re.search(f"{_SECRET}|{_URL_PASSWORD}", str(entry)):
        return True
    tables = [entry.get(key) for key in ("env", "headers", "http_headers")] if isinstance(entry, dict) else []
    pairs = (pair for one in tables if isinstance(one, dict) for pair in one.items())
    return any(value and "${" not in str(value) and re.search(_SECRET_NAME, name) for name, value in pairs)
