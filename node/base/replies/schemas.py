"""JSON Schemas of the replies, for OpenAPI and docs/reference/json.md. A field without a description is left out."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, NotRequired, get_args, get_origin, get_type_hints, is_typeddict

import msgspec

from node.base.replies.inbox_item import InboxItem
from node.base.replies.job import Job
from node.base.replies.machine import Peer, Worker
from node.base.replies.session import Session
from node.base.replies.task import KilledTerminal, Task

REPLIES = (Session, Task, InboxItem, Job, Peer)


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
    _, schemas = msgspec.json.schema_components(
        (*REPLIES, Worker, KilledTerminal), ref_template="#/components/schemas/{name}"
    )
    for kind in {kind for reply in (*REPLIES, KilledTerminal) for kind in objects_in(reply)}:
        schema = schemas[kind.__name__]
        hints = get_type_hints(kind, include_extras=True)
        schema["required"] = sorted(name for name, hint in hints.items() if get_origin(hint) is not NotRequired)
        schema["properties"] = {
            name: schema["properties"][name] | {"description": _description(hint)}
            for name, hint in hints.items()
            if _description(hint)
        }
    schemas["Worker"]["required"] = list(get_type_hints(Worker))
    return schemas


def _description(hint: Any) -> str:
    if get_origin(hint) is NotRequired:
        (hint,) = get_args(hint)
    return "".join(getattr(hint, "__metadata__", ()))
