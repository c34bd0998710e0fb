"""Reads a settings file as claudectl does: line by line, and not as TOML.

There a text needs no quotes and has no escapes, a section may have any name and may come twice, and a list is cut at
every comma.
"""

from __future__ import annotations

import re
import tomllib
from contextlib import suppress
from typing import Any

_NAMED = ("rules", "hooks", "agents")
"""Sections that go on with a name, which may have dots and spaces."""
_TEXTS = (
    "match_tool",
    "match_command",
    "match_project",
    "match_status",
    "commands",
    "tools",
    "name",
    "message",
    "run",
    "model",
)
"""Keys whose value is text, also where it looks like a number."""


def split_list(text: str) -> list[str]:
    """Cut a text at its commas."""
    return [item for piece in text.split(",") if (item := piece.strip())]


def parse_lines_untrusted(text: str) -> tuple[dict[str, Any], list[int]]:
    """Parse a file.

    Returns:
        The values by ``section.key``; a rule, hook or agent is one table, by ``section.name``. And the numbers of the
        lines that are neither a section nor a value, which claudectl skips.
    """
    keys: dict[str, Any] = {}
    table, prefix, skipped = keys, "", []
    lines = enumerate(map(str.strip, text.split("\n")), 1)
    for number, line in lines:
        key, equals, value = (part.strip() for part in line.partition("="))
        if line[:1] in ("", "#"):
            continue
        if header := re.fullmatch(r"\[(.*)\]", line) or re.match(r"\[([^#]*)\]\s*#", line):
            table, prefix = _section(keys, header[1].strip(), number)
        elif equals and re.fullmatch(r"[\w.-]+", key):
            # claudectl takes a list over several lines for an empty one, with which a rule matches every call.
            if value.startswith("[") and "]" not in value:
                items = [value]
                for _, more in lines:
                    items.append(_uncommented(more))
                    if items[-1].endswith("]"):
                        break
                else:
                    skipped.append(number)
                    continue
                value = _uncommented(items[0]) + " ".join(items[1:])
            table[prefix + key] = _value(key, _uncommented(value))
        else:
            skipped.append(number)
    return keys, skipped


def _section(keys: dict[str, Any], name: str, number: int) -> tuple[dict[str, Any], str]:
    """Return the table for the values of a section, and the start of their keys."""
    if name.strip("[] ") == "rules" and name.startswith("["):
        name = f"rules.line {number}"
    kind, _, rest = name.strip("[]").partition(".")
    if kind in _NAMED and rest:
        key = f"{kind}.{_unquoted(rest)}"
        if not isinstance(keys.get(key), dict):
            keys[key] = {}
        return keys[key], ""
    return keys, f"{kind}.{_unquoted(rest)}." if rest else f"{kind}."


def _uncommented(value: str) -> str:
    found = re.match(r"""(?>"[^"]*+"|'[^']*+'|[^#])*+""", value)
    return found[0].strip() if found else value


def _unquoted(text: str) -> str:
    text = text.strip()
    return text[1:-1] if len(text) > 1 and text[0] == text[-1] and text[0] in "\"'" else text.strip('"')


def _value(key: str, text: str) -> object:
    if text.startswith("[") and key not in ("run", "message"):
        return [item for piece in split_list(text.removeprefix("[").removesuffix("]")) if (item := _unquoted(piece))]
    if key not in _TEXTS and re.fullmatch(r"true|false|[+-]?[0-9]{1,18}(\.[0-9]{1,18})?", text):
        with suppress(ValueError):
            return tomllib.loads(f"value = {text}")["value"]
    return _unquoted(text)
