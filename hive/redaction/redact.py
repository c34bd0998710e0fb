"""Redaction: replaces secrets and personal data in text before it is stored, shown or sent.

Every text that the hive stores passes :func:`redact`; :func:`redact_fields` does it for all fields of a value, keys and
nested ones included. A placeholder shows only the type of what it replaced. The rules are repeated until the text no
longer changes, so redacting a text twice gives the same result as once.

Every regular expression here is bounded or possessive, so that the time it takes grows only linearly with the text.
"""

from __future__ import annotations

import dataclasses
import functools
import ipaddress
import re
from collections.abc import Callable, Iterator
from typing import Any, TypeVar

from mesh.base.secret_scan.find import Confidence, Secret, find_secrets

TEXT_CHARS_MAX = 128 * 1024
"""Characters of a text that is searched for secrets; a longer one is replaced as a whole by ``<too-long>``."""
ROUNDS_MAX = 6
"""Times that all redaction rules are applied to a text; one that still changes is replaced as a whole."""
DEPTH_MAX = 8
"""Nesting depth of a value to redact; a deeper one is a programming error and fails an assertion."""

PLACEHOLDERS = frozenset(
    f"<{word}>"
    for word in (
        "private-key",
        "aws-key",
        "github-token",
        "gitlab-token",
        "slack-token",
        "api-key",
        "google-key",
        "token",
        "jwt",
        "login",
        "secret",
        "invite",
        "email",
        "user",
        "ip-address",
        "too-long",
        "redacted",
    )
)

T = TypeVar("T")
_Rule = Callable[[str], str]

_HIDDEN = re.compile(
    "[\x00-\x08\x0b\x0c\x0e-\x1f\x7f-\x9f\xad\u0600-\u0605\u061c\u06dd\u070f\u0890\u0891\u08e2\u180e\u200b-\u200f"
    "\u2028-\u202e\u2060-\u206f\ud800-\udfff\ufeff\ufff9-\ufffb\U000110bd\U000110cd\U00013430-\U0001343f"
    "\U0001bca0-\U0001bca3\U0001d173-\U0001d17a\U000e0001\U000e0020-\U000e007f]"
)

_PLAIN = b"\t\n\r" + bytes(range(32, 127))
_LINE_END = re.compile("[\x0b\x0c\x85\u2028\u2029]")


def strip_hidden(text: str) -> str:
    """Remove control, bidirectional, zero-width and surrogate characters; tabs and line ends stay.

    This runs before all other rules, because such a character inside a secret would hide the secret from them. Unusual
    line ends become usual ones, so that the words around them stay apart.
    """
    if text.isascii() and not text.encode().translate(None, _PLAIN):
        return text
    return _HIDDEN.sub("", _LINE_END.sub("\n", text))


_PLACEHOLDER_OF = {
    "aws": "<aws-key>",
    "github": "<github-token>",
    "gitlab": "<gitlab-token>",
    "slack": "<slack-token>",
    "api": "<api-key>",
    "google": "<google-key>",
    "token": "<token>",
    "invite": "<invite>",
    "jwt": "<jwt>",
    "login": "<login>",
    "private-key": "<private-key>",
}


def _secrets_in(text: str) -> Iterator[Secret]:
    for secret in find_secrets(text, Confidence.POSSIBLE):
        # A placeholder looks like the start of an XML element, but nothing closes it.
        is_after_placeholder = text.startswith(("secret>", "token>", "-key>"), secret.whole[0])
        if not is_after_placeholder or text.startswith("</", secret.whole[1]):
            yield secret


def _drop_secrets(text: str) -> str:
    """Replace the secrets. Overlapping ones get one placeholder, that of the first and longest."""
    pieces: list[str] = []
    at = 0
    for (start, end), _, kind in sorted(_secrets_in(text), key=lambda one: (one.value[0], -one.value[1])):
        if start >= at:
            pieces += [text[at:start], _PLACEHOLDER_OF.get(kind or "", "<secret>")]
        at = max(at, end)
    return "".join([*pieces, text[at:]])


# Personal data.

_DOMAIN = re.compile(r"@(?=[A-Za-z0-9])(?:[A-Za-z0-9-]{1,63}\.){1,8}[A-Za-z]{2,24}(?![\w-])")
_LOCAL_CHARS_MAX = 64
"""Characters before an ``@`` that are searched for the local part of an e-mail address."""


def _drop_mail(text: str) -> str:
    if "@" not in text:
        return text
    pieces: list[str] = []
    at = 0
    for domain in _DOMAIN.finditer(text):
        before = text[max(at, domain.start() - _LOCAL_CHARS_MAX) : domain.start()]
        local = before[len(before) - _local_chars(before) :].lstrip("+-")  # The sign of a diff's line stays.
        if local in ("", "git"):
            continue
        pieces += [text[at : domain.start() - len(local)], "<email>"]
        at = domain.end()
    return "".join([*pieces, text[at:]])


def _local_chars(before: str) -> int:
    count = 0
    while count < len(before) and (before[-1 - count].isalnum() or before[-1 - count] in "_.+%-"):
        count += 1
    return count


_NAME = r"[^/\\\s\"'`:;,|&<>()$*?]{1,64}+"
_SOURCE_FOLDERS = ("src", "pages", "views", "components", "screens", "routes", "features", "templates")
"""In these, ``home`` and ``Users`` are parts of an application, as in ``src/home/index.js``."""
_NOT_IN_SOURCES = "".join(rf"(?<!\b{folder}/)" for folder in _SOURCE_FOLDERS)
_HOME = re.compile(rf"(?P<before>[\w.]?)/{_NOT_IN_SOURCES}(?P<root>home|Users)/(?P<name>{_NAME})")
_WINDOWS_HOME = re.compile(r"[A-Za-z]:\\{1,4}Users\\{1,4}" + _NAME)
_ROOT_HOME = re.compile(r"(?<![\w.~/-])/root(?![\w.-])")
_OTHER_HOME = re.compile(r"(?<![\w~/.])~[a-z_][\w.-]{0,31}+(?=/)")
_FOLDED_HOME = re.compile(r"(?<!\w)-(home|Users)-[A-Za-z0-9_]{1,64}+")
_NAMES_MAX = 16
"""User names found in home folders of one text that are also replaced elsewhere in it; further names stay."""
_USUAL_FOLDERS = frozenset(
    "admin api app bin build ci code data debian deploy dev docker docs etc git go home lib local main node opt "  # noqa: SIM905
    "python run runner server share src srv test tests tmp ubuntu user usr var vscode web work www".split()
)
"""User names that are replaced only in a home folder. They name no person, and ``/dev/null`` is not a user's."""


def _drop_homes(text: str) -> str:
    if not ("home" in text or "Users" in text or "/root" in text or "~" in text):
        return text
    names = {found["name"] for found in _HOME.finditer(text)} - _USUAL_FOLDERS
    text = _HOME.sub(lambda found: f"{found['before']}/{found['root']}/<user>" if found["before"] else "~", text)
    if names:
        known = "|".join(re.escape(name) for name in sorted(names)[:_NAMES_MAX])
        text = re.sub(rf"(?<=/)(?:{known})(?=[/\s\"'`:;,)]|\Z)", "<user>", text)
    text = _FOLDED_HOME.sub(r"-\1-<user>", _ROOT_HOME.sub("~", text))
    return _OTHER_HOME.sub("~", _WINDOWS_HOME.sub("~", text))


_IPV4 = re.compile(r"(?<![\w.])\d{1,3}(?:\.\d{1,3}){3}(?!\.?\w)", re.ASCII)
_IPV6 = re.compile(r"(?<![\w:.])(?:[0-9A-Fa-f]{0,4}:){2,7}[0-9A-Fa-f]{0,4}(?![\w:])")


def _drop_addresses(text: str) -> str:
    text = _IPV4.sub(_replace_address, text) if text.count(".") >= 3 else text
    return _IPV6.sub(_replace_address, text) if text.count(":") >= 2 else text


def _replace_address(found: re.Match[str]) -> str:
    try:
        public = ipaddress.ip_address(found[0]).is_global
    except ValueError:
        return found[0]
    return "<ip-address>" if public else found[0]


_SECRETS: tuple[_Rule, ...] = (strip_hidden, _drop_secrets)
_TRACES: tuple[_Rule, ...] = (_drop_mail, _drop_homes, _drop_addresses)


def redact(text: str) -> str:
    """Replace secrets and personal data in a text by placeholders.

    Secrets are keys and tokens of known formats, private keys, passwords in URLs, values after names such as
    ``password``, and random strings near such names. Personal data are e-mail addresses, home folders, user names and
    public IP addresses.

    Args:
        text: Any text; one longer than TEXT_CHARS_MAX is replaced as a whole.

    Returns:
        The redacted text; redacting it again changes nothing.
    """
    if len(text) > TEXT_CHARS_MAX:
        return "<too-long>"
    return _apply_to_short(text) if len(text) <= 128 else _apply_rules(text)


def _apply_rules(text: str, rules: tuple[_Rule, ...] = _SECRETS + _TRACES) -> str:
    for _ in range(ROUNDS_MAX):
        before = text
        for rule in rules:
            text = rule(text)
        if text == before:
            return text
    return "<redacted>"


_apply_to_short = functools.lru_cache(512)(_apply_rules)  # Names and commands repeat.


def redact_secrets(text: str) -> str:
    """Replace only the secrets in a text, for readers who need its paths and addresses; a text without any stays as it
    is.
    """
    if len(text) > TEXT_CHARS_MAX:
        return "<too-long>"
    return _apply_rules(text, _SECRETS) if contains_secret(text) else text


def contains_secret(text: str) -> bool:
    """Return whether the redaction rules find a secret in a text; personal data does not count."""
    return len(text) > TEXT_CHARS_MAX or any(_secrets_in(strip_hidden(text)))


def redact_fields(value: T, *, depth: int = 0) -> T:
    """Redact every text inside a value: fields of dataclasses, list items, keys and values of dicts.

    Args:
        value: A text, or a dataclass, tuple, list or dict that contains texts; anything else is returned unchanged.
        depth: Nesting depth of this recursive call, at most DEPTH_MAX; callers omit it.

    Returns:
        A redacted copy of the same type.
    """
    assert depth <= DEPTH_MAX, "the value to redact is nested too deeply"
    return _redacted(value, depth)  # type: ignore[no-any-return]


def _redacted(value: Any, depth: int) -> Any:
    inner = depth + 1
    if isinstance(value, str):
        return redact(value)
    if isinstance(value, (list, tuple)):
        return type(value)(redact_fields(item, depth=inner) for item in value)
    if isinstance(value, dict):
        return {redact_fields(k, depth=inner): redact_fields(v, depth=inner) for k, v in value.items()}
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        fields = {f.name: redact_fields(getattr(value, f.name), depth=inner) for f in dataclasses.fields(value)}
        return dataclasses.replace(value, **fields)
    return value
