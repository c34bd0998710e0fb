"""JSON Schemas of the declared replies."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, NotRequired, get_args, get_origin, get_type_hints, is_typeddict

import msgspec

from node.web.replies.inbox_item import InboxItem
from node.web.replies.job import Job
from node.web.replies.session import Session
from node.web.replies.task import Task

REPLIES = (Session, Task, InboxItem, Job)


def objects_in(kind: Any) -> Iterator[type]:
    """Yield the declared objects in a type, each before the objects in its fields."""
    if is_typeddict(kind):
        yield kind
        parts = tuple(get_type_hints(kind).values())
    else:
        parts = get_args(kind)
    for part in parts:
        yield from objects_in(part)


def reply_schemas() -> dict[str, Any]:
    """Return the schema of each declared object by its name, with the fields in their declared order."""
    _, schemas = msgspec.json.schema_components(REPLIES, ref_template="#/components/schemas/{name}")
    for kind in {kind for reply in REPLIES for kind in objects_in(reply)}:
        schema = schemas[kind.__name__]
        schema["properties"] = {
            name: schema["properties"][name] | {"description": _description(hint)}
            for name, hint in get_type_hints(kind, include_extras=True).items()
        }
    return schemas


def _description(hint: Any) -> str:
    if get_origin(hint) is NotRequired:
        (hint,) = get_args(hint)
    return str(hint.__metadata__[0])
