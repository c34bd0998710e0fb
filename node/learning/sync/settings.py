"""Adds permission rules to the text of Claude Code's settings, and removes them; every other byte stays.

Removal is the exact inverse of addition, so an undo needs no copy of a file that may hold keys.
"""

from __future__ import annotations

import json
import re
from collections.abc import Collection, Sequence
from typing import NamedTuple

from node.learning.sync.files import line_end, unusable

ACTIONS = ("allow", "ask", "deny")
_BLANK = " \t\r\n"
_GAP = re.compile(r"[ \t\r\n,:]*")


class _Member(NamedTuple):
    """A member of a JSON object or array: its key, or in an array its value, and its offsets."""

    name: object
    start: int
    value: int
    end: int


def parse_rules_untrusted(text: str, name: object) -> dict[str, list[str]]:
    """Return the rules by action; ``Refused`` names the cause if the text cannot be edited."""
    body = text.removeprefix("\ufeff")
    try:
        found = json.loads(body) if body.strip(_BLANK) else {}
    except json.JSONDecodeError as error:
        is_comma = body[: error.pos + 1].rstrip("]}").rstrip().endswith(",")
        cause = (
            "a comment"
            if body.startswith(("//", "/*", "#"), error.pos)
            else "a surplus comma"
            if is_comma
            else error.msg
        )
        raise unusable(name, f"is not valid JSON: line {error.lineno}: {cause}") from None
    except (ValueError, RecursionError):
        raise unusable(name, "is nested too deeply, or has too long a number") from None
    if not isinstance(found, dict):
        raise unusable(name, "holds no JSON object")
    if not isinstance(permissions := found.get("permissions", {}), dict):
        raise unusable(name, 'has a "permissions" that is no object')
    for action in ACTIONS:
        if not isinstance(permissions.get(action, []), list):
            raise unusable(name, f'has a "permissions.{action}" that is no list')
    return {action: [rule for rule in permissions.get(action, []) if isinstance(rule, str)] for action in ACTIONS}


def add_rules(text: str, action: str, rules: Sequence[str]) -> tuple[str, set[str]]:
    """Append rules to valid settings; also returns the names of the containers that had to be created."""
    created: set[str] = set()
    if not rules:
        return text, created
    if "{" not in text:
        text += "{}" + line_end(text)
        created.add("object")
    at = text.index("{")
    for depth, (name, empty) in enumerate((("permissions", "{}"), (action, "[]"))):
        while (inner := _find(text, at, name)) is None:
            text = _append(text, at, depth, [f'"{name}": {empty}'])
            created.add(name)
        at = inner
    return _append(text, at, 2, [json.dumps(rule, ensure_ascii=False) for rule in rules]), created


def remove_rules(text: str, action: str, rules: Collection[str], created: Collection[str]) -> str:
    """Remove the last occurrence of each rule from valid settings, and the created containers that are empty then."""
    top = text.find("{")
    if (
        top < 0
        or (permissions := _find(text, top, "permissions")) is None
        or (listed := _find(text, permissions, action)) is None
    ):
        return text
    text = _remove(text, listed, 2, rules)
    for depth, outer, inner, name in ((1, permissions, listed, action), (0, top, permissions, "permissions")):
        if name in created and not _members(text, inner):
            text = _remove(text, outer, depth, [name])
    return text[:top] if "object" in created and not _members(text, top) else text


def _skip(text: str, at: int) -> int:
    gap = _GAP.match(text, at)
    assert gap is not None
    return gap.end()


def _members(text: str, container: int) -> list[_Member]:
    members, end, decode = [], container + 1, json.JSONDecoder().raw_decode
    while text[start := _skip(text, end)] not in "]}":
        name, end = decode(text, value := start)
        if text[container] == "{":
            _, end = decode(text, value := _skip(text, end))
        members.append(_Member(name, start, value, end))
    return members


def _find(text: str, container: int, name: str) -> int | None:
    return next((member.value for member in reversed(_members(text, container)) if member.name == name), None)


def _new_line(text: str, depth: int) -> str:
    """Return the start of a line at a depth, in the style of the first member; empty for settings on one line."""
    top = text.index("{") + 1
    first = _skip(text, top)
    _, is_broken, indent = ("\n  " if text[first] == "}" else text[top:first]).rpartition("\n")
    return line_end(text) + indent[:8] * depth if is_broken else ""


def _append(text: str, container: int, depth: int, items: Sequence[str]) -> str:
    lead = _new_line(text, depth + 1)
    if members := _members(text, container):
        at, gap = members[-1].end, lead if "\n" in text[container : members[0].start] else " "
        return text[:at] + "".join(f",{gap}{item}" for item in items) + text[at:]
    return (
        text[: container + 1] + ",".join(lead + item for item in items) + _new_line(text, depth) + text[container + 1 :]
    )


def _remove(text: str, container: int, depth: int, names: Collection[str]) -> str:
    members = _members(text, container)
    last = {member.name: index for index, member in enumerate(members) if isinstance(member.name, str)}
    gone = {last[name] for name in names if name in last}
    if not gone:
        return text
    kept, tail = [index for index in range(len(members)) if index not in gone], text[members[-1].end :]
    if not kept:
        return text[: container + 1] + tail.removeprefix(_new_line(text, depth))
    pieces = (
        text[members[index].start if index == kept[0] else members[index - 1].end : members[index].end]
        for index in kept
    )
    return text[: members[0].start] + "".join(pieces) + tail
