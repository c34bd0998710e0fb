"""Checks of real replies against their declarations in ``node.base.replies``."""

from __future__ import annotations

from functools import cache
from typing import Any

from jsonschema import Draft202012Validator

from node.base.replies.schemas import reply_schemas


@cache
def _validator(name: str) -> Draft202012Validator:
    # The published schemas allow fields of later versions. Here an undeclared field is a gap in the manual.
    closed = {key: schema | {"additionalProperties": False} for key, schema in reply_schemas().items()}
    return Draft202012Validator(closed[name] | {"components": {"schemas": closed}})


def check_replies(name: str, *replies: Any) -> None:
    """Fail if a reply has a field that is missing, undeclared or of another type."""
    assert replies
    errors = {f"{error.json_path}: {error.message}" for one in replies for error in _validator(name).iter_errors(one)}
    assert not errors, f"{name} differs from its declaration in node/base/replies: {sorted(errors)}"
