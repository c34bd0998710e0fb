"""Finds the tool calls in a script of Codex's ``exec`` tool, which is JavaScript:
``await tools.exec_command({cmd: "ls"})``.
"""

from __future__ import annotations

import re
from itertools import islice

from hive.shell.placeholders import TEXT

TOKENS_MAX = 20_000
"""Tokens of a script; a longer one is not understood."""
_TOKEN = re.compile(
    r"""//[^\n]*+|/\*.*?(?:\*/|\Z)|"(?>[^"\\\n]++|\\.)*+"?|'(?>[^'\\\n]++|\\.)*+'?|`(?>[^`\\]++|\\.)*+`?|[\w$]++|\S""",
    re.DOTALL,
)
_ESCAPE = re.compile(r"\\(?:x([0-9a-fA-F]{2})|u([0-9a-fA-F]{4})|u\{([0-9a-fA-F]{1,5})\}|(.))", re.DOTALL)
_LETTERS = {
    "n": "\n",
    "t": "\t",
    "r": "\r",
    "b": "\b",
    "f": "\f",
    "v": "\v",
    "\n": "",
    **dict.fromkeys("0123456789u", TEXT),
}


def script_calls_untrusted(script: str) -> list[tuple[str, dict[str, str]]] | None:
    """List the tools that a script calls, each with its text arguments.

    Returns:
        The calls, with a placeholder for each computed argument; None if it may call tools in another way.
    """
    tokens = [found[0] for found in islice(_TOKEN.finditer(script), TOKENS_MAX + 1)]
    if len(tokens) > TOKENS_MAX or tokens.count("tools") > 100 or {"eval", "Function", "globalThis"} & set(tokens):
        return None
    tokens = [token for token in tokens if not token.startswith(("//", "/*"))] + [""] * 6
    calls = []
    for at, token in enumerate(tokens):
        if token == "tools":
            if (tokens[at + 1], tokens[at + 3]) != (".", "("):
                return None
            calls.append(
                (tokens[at + 2], _object(tokens, at + 4) if tokens[at + 4] == "{" else {"input": _text(tokens, at + 4)})
            )
        elif token.startswith("`") and "${" in token and "tools" in token:
            return None
    return calls


def _object(tokens: list[str], start: int) -> dict[str, str]:
    fields, depth = {}, 0
    for at in range(start, len(tokens) - 5):
        depth += (tokens[at] in ("{", "[", "(")) - (tokens[at] in ("}", "]", ")"))
        if not depth:
            break
        if depth == 1 and tokens[at] in ("{", ",") and (name := tokens[at + 1].strip("\"'")) != "}":
            if not name.isidentifier():
                return {}
            fields[name] = _text(tokens, at + 3) if tokens[at + 2] == ":" else TEXT
    return fields


def _text(tokens: list[str], at: int) -> str:
    token = tokens[at]
    if (
        not token.startswith(('"', "'", "`"))
        or tokens[at + 1] not in (",", "}", ")")
        or (token[0] == "`" and "${" in token)
    ):
        return TEXT
    return _ESCAPE.sub(_unescaped, token[1:-1])


def _unescaped(found: re.Match[str]) -> str:
    return _LETTERS.get(found[4], found[4]) if found[4] else chr(int(found[1] or found[2] or found[3], 16))
