"""Separates the secrets in a private file from its plain settings, which code may mention. No I/O."""

from __future__ import annotations

import re

from mesh.base.secret_scan.find import Confidence, find_secrets
from node.tasks.requester.files.withheld_copies import SECRET_BYTES, find_values

_WORD = re.compile(rb"(?:(?:[A-Z]?[a-z]{2,16}+){1,6}|[A-Z]{1,16})\d{0,8}|\d+|.{0,4}")
"""Part of a name, a path, a version or a sentence, such as ``postgres15``."""
_HOST = re.compile(rb"(?i)(?:://(?:[^\s/]*@)?|(?:host|hostname|server|endpoint|domain)\W{1,4})([\w-]++(?:\.[\w-]++)+)")
_ADDRESS = re.compile(rb"\w+://|[.~]*/|[\w.-]+:\d+$")
_BEFORE_SECRET = re.compile(rb"(?i)(?:passw\w*|pass|passphrase|pwd?|secret|token|key|salt|://[^\s/:@]*)\W{1,8}$")
_BEFORE_BYTES = 100
_DEFAULTS = {b"postgres", b"password", b"secret", b"changeme", b"example", b"minioadmin", b"development"}
"""Passwords of local services that everybody knows."""


def find_secret_values(content: bytes, *, is_settings: bool) -> set[bytes]:
    """Return the secrets in a text. In settings, any value counts that is neither an address nor made of words."""
    values = find_values(content) if is_settings else set()
    named: set[bytes] = set()
    least = Confidence.POSSIBLE if is_settings else Confidence.LIKELY
    for secret in find_secrets(content.decode("latin-1"), least, is_settings=is_settings):
        start, end = secret.value
        if secret.kind == "login":
            continue
        lines = re.split(rb"[\r\n]|\\n", content[start:end])  # JSON has a whole key in one line.
        values.update(lines)
        if _BEFORE_SECRET.search(content[max(0, start - _BEFORE_BYTES) : start]):
            named.update(line for line in lines if line.lower() not in _DEFAULTS and not _ADDRESS.match(line))
    host_words = {word for host in _HOST.findall(content) for word in _words(host)}
    unusual = {value for value in values if not all(map(_WORD.fullmatch, _words(value) - host_words))}
    return {value for value in named | unusual if len(value) >= SECRET_BYTES and not value.startswith(b"-----")}


def _words(value: bytes) -> set[bytes]:
    return set(re.findall(rb"[A-Za-z0-9]+", value))
