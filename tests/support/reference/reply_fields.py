"""The generated blocks of docs/reference/json.md: each declared object as a list of its fields."""

from __future__ import annotations

import re
import textwrap
from collections.abc import Iterator
from typing import Any

from node.base.replies.action import Action
from node.base.replies.schemas import REPLIES, objects_in
from tests.support.reference.command_replies import COMMAND_REPLIES
from tests.support.reference.replies import all_schemas

Schema = dict[str, Any]
_HEADINGS = {
    "Session": "A session",
    "Task": "A task",
    "InboxItem": "An inbox item",
    "Job": "A job",
    "Peer": "A machine",
    "Action": "An action",
}
_SHARED = {kind.__name__ for reply in REPLIES for kind in objects_in(reply)}
"""The objects that have a heading. All others are listed below their field."""
_FOR_SCREENS = {
    *("Outcome", "TaskTurn", "Parts", "ItemQuestion", "ItemChoice", "ItemAction"),
    *("ProfileWait", "Lead", "Update", "RunningTask"),
}
"""The objects from which a client draws its screens. Only the OpenAPI document lists their fields."""
_FILLERS = {"a", "id", "is", "its", "machine", "name", "number", "of", "s", "that", "the", "to", "was", "when"}


def replies() -> Iterator[str]:
    for reply in (*REPLIES, Action):
        yield from _section(f"### {_HEADINGS[reply.__name__]}", all_schemas()[reply.__name__])
        for part in dict.fromkeys(objects_in(reply)):
            if part not in (reply, Action) and part.__name__ not in _FOR_SCREENS:
                yield from _section(f"#### {part.__name__}", all_schemas()[part.__name__])


def command_replies() -> Iterator[str]:
    earlier: dict[str, Schema] = {}
    for heading, reply in COMMAND_REPLIES.items():
        schema = all_schemas()[reply.__name__]
        yield from _section(f"### {heading}", _without_inherited(schema, earlier))
        earlier[heading] = schema


def _without_inherited(schema: Schema, earlier: dict[str, Schema]) -> Schema:
    """Replace the fields of an earlier section by a link, if the object has them all."""
    for heading, base in earlier.items():
        if base["properties"].items() <= schema["properties"].items():
            own = {name: field for name, field in schema["properties"].items() if name not in base["properties"]}
            about = f"{schema['description']} It has the fields of {_link(heading.lower(), heading)}, and these:"
            return schema | {"properties": own, "description": about}
    return schema


def _section(heading: str, schema: Schema) -> Iterator[str]:
    yield heading
    yield _wrap(schema["description"])
    yield "\n".join(_items(schema, "", {}))


def _items(schema: Schema, indent: str, listed: dict[str, str]) -> Iterator[str]:
    """List the fields; those without a sentence share an item for each type.

    ``listed`` has, for each object whose fields the section already lists, the field below which they stand.
    """
    plain: dict[str, list[str]] = {}
    others = []
    for name, field in schema["properties"].items():
        label = f"`{name}`" if name in schema["required"] else f"`{name}?`"
        if _says_more(field["description"], name, schema["title"]) or _inner(field):
            others.append((label, field))
        else:
            plain.setdefault(_type_name(field), []).append(label)
    for kind, labels in plain.items():
        yield _wrap(f"{', '.join(labels)} ({kind})", f"{indent}- ")
    for label, field in others:
        inner, about = _inner(field), field["description"]
        if inner in listed:
            about += f" The fields are as in {listed[inner]}."
        item = f"{label} ({_type_name(field)})"
        yield _wrap(f"{item}: {about}" if about else item, f"{indent}- ")
        if inner and inner not in listed:
            listed[inner] = label
            yield from _items(all_schemas()[inner], indent + "  ", listed)


def _says_more(sentence: str, field: str, owner: str) -> bool:
    """Tell whether a sentence adds to the names, which "The task's id." does not."""
    names = re.findall("[a-z]+|[A-Z][a-z]+", f"{field} {owner}")
    return bool(set(re.findall(r"\w+", sentence.lower())) - _FILLERS - {name.lower() for name in names})


def _inner(schema: Schema) -> str:
    """Return the name of the object in a field, unless that has a heading."""
    if "$ref" in schema:
        name = schema["$ref"].rpartition("/")[2]
        return "" if name in _SHARED else name
    if "items" in schema:
        return _inner(schema["items"])
    return "".join(map(_inner, schema.get("anyOf", ())))


def _type_name(schema: Schema) -> str:
    if "anyOf" in schema:
        return " or ".join(sorted(map(_type_name, schema["anyOf"]), key=lambda name: name == "null"))
    if "$ref" in schema:
        name = schema["$ref"].rpartition("/")[2]
        if name in _FOR_SCREENS:
            return name
        return _link(name, _HEADINGS.get(name, name)) if name in _SHARED else "object"
    if "type" not in schema:
        return "string" if "enum" in schema else "any"
    if schema["type"] == "array":
        return f"{_type_name(schema.get('items', {}))}[]"
    return schema["type"]


def _link(text: str, heading: str) -> str:
    return f"[{text}](#{heading.lower().replace(' ', '-')})"


def _wrap(text: str, bullet: str = "") -> str:
    return textwrap.fill(
        " ".join(text.split()),
        120,
        initial_indent=bullet,
        subsequent_indent=" " * len(bullet),
        break_on_hyphens=False,
        break_long_words=False,
    )
