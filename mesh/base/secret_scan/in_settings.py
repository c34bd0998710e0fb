"""Rules that hold only in a file of settings, where a plain word after a name is a value, and no prose or code."""

from __future__ import annotations

from mesh.base.secret_scan.rule import Rule, compiled, is_mixed

_SECRET_KEY = r"(?i)pass|pwd|secret|token|key|credential|salt|dsn|webhook"
_RANDOM = r"(?a)[\w+/=-]{20,200}"


def _is_random(value: str) -> bool:
    return bool(compiled(_RANDOM).fullmatch(value)) and is_mixed(value)


LIKELY_RULES = (
    Rule(
        "pass,secret,token,credential,key",
        r"(?aim)(?:pass(?:w(?:or)?d|phrase)|_pass|secret|token|credentials?|(?:api|access|private|secret)[-_]?key)"
        r"""(?:_\w{1,20})?["']?[ \t]*(?:=>|[:=,>])[ \t]*"""
        r"""(?:["'][^\s"'$<{%]{4,}["']|[\w!#*+/=@^~-]{6,}[ \t\r]*(?:$|</))""",
    ),
)
POSSIBLE_RULES = (
    Rule("://", r"(?a)://[^\s/:@]{0,200}:([^\s/@]{1,200})@"),
    Rule(
        "",
        r"""(?a)([\w.-]{1,64}+)["']?[ \t]*(?:=>|[:=>])[ \t]*(?:"([^"\n]*)"|'([^'\n]*)'|([^\s"'<,;]+))""",
        lambda match: compiled(_SECRET_KEY).search(match[1]) or _is_random(match[match.lastindex or 0]),
    ),
    Rule("", r"[^\r\n]++", lambda match: _is_random(match[0])),  # A bare token, or the lines of a key.
)
