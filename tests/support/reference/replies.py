"""Checks of real replies against their declarations in ``node.base.replies`` and ``command_replies``."""

from __future__ import annotations

from functools import cache
from typing import Any, NotRequired, get_args, get_origin, get_type_hints

import msgspec
from jsonschema import Draft202012Validator

from node.base.replies.schemas import objects_in, reply_schemas
from tests.support.reference.command_replies import COMMAND_REPLIES


@cache
def all_schemas() -> dict[str, Any]:
    """Return the schema of each declared object by its name, with the fields in their declared order."""
    replies = COMMAND_REPLIES.values()
    _, schemas = msgspec.json.schema_components(replies, ref_template="#/components/schemas/{name}")
    for kind in {kind for reply in replies for kind in objects_in(reply)}:
        schema = schemas[kind.__name__]
        schema["properties"] = {
            name: schema["properties"][name] | {"description": _sentence(hint)}
            for name, hint in get_type_hints(kind, include_extras=True).items()
        }
    return schemas | reply_schemas()


def _sentence(hint: Any) -> str:
    if get_origin(hint) is NotRequired:
        (hint,) = get_args(hint)
    return "".join(getattr(hint, "__metadata__", ()))


@cache
def _validator(name: str) -> Draft202012Validator:
    # The published schemas allow fields of later versions. Here an undeclared field is a gap in the manual.
    closed = {key: schema | {"additionalProperties": False} for key, schema in all_schemas().items()}
    return Draft202012Validator(closed[name] | {"components": {"schemas": closed}})


def check_replies(name: str, *replies: Any) -> None:
    """Fail if a reply has a field that is missing, undeclared or of another type."""
    assert replies
    errors = {f"{error.json_path}: {error.message}" for one in replies for error in _validator(name).iter_errors(one)}
    assert not errors, f"{name} differs from its declaration: {sorted(errors)}"
