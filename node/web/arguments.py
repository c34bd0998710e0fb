"""Parses the query or body of a request into the fields that its route declares."""

from __future__ import annotations

import json
import math
import re
from collections.abc import Mapping
from typing import Any
from urllib.parse import parse_qsl

from mesh.base.errors import Usage
from mesh.base.printable import one_line

_TRUTH = {"1": True, "true": True, "": True, "0": False, "false": False}
_WORDS: Mapping[type, str] = {
    str: "text",
    dict: "an object",
    int: "a whole number",
    float: "a number",
    bool: "true or false",
    list: "a list of texts",
}


def parse_query_untrusted(query: bytes, fields: Mapping[str, type]) -> dict[str, Any]:
    """Parse a query string.

    Raises:
        Usage: A field is unknown, repeated or of the wrong type.
    """
    pairs = parse_qsl(query.decode("latin-1"), keep_blank_values=True)
    if len(dict(pairs)) < len(pairs):
        raise Usage("a field is given twice")
    return _checked({name: _typed(text, fields.get(name)) for name, text in pairs}, fields)


def _typed(text: str, kind: type | None) -> object:
    if kind is bool:
        return _TRUTH.get(text, text)
    return int(text) if kind is int and re.fullmatch(r"[0-9]{1,19}", text) else text


def parse_body_untrusted(body: bytes, fields: Mapping[str, type]) -> dict[str, Any]:
    """Parse a JSON object; an empty body is an empty one, and a field that is null is left out.

    Raises:
        Usage: It is no JSON object, or a field is unknown or of the wrong type.
    """
    try:
        found = json.loads(body or b"{}")
    except (ValueError, RecursionError):
        found = None
    if not isinstance(found, dict):
        raise Usage("the body must be a JSON object")
    return _checked({name: value for name, value in found.items() if value is not None}, fields)


def _checked(given: dict[str, Any], fields: Mapping[str, type]) -> dict[str, Any]:
    for name, value in given.items():
        if name not in fields:
            raise Usage(
                f"there is no field {one_line(name, 40)!r}", hint=f"the fields are: {', '.join(fields) or 'none'}"
            )
        if not _fits(value, fields[name]):
            raise Usage(f"{name} must be {_WORDS[fields[name]]}")
    return given


def _fits(value: object, kind: type) -> bool:
    if isinstance(value, list):
        return kind is list and all(isinstance(one, str) and _fits(one, str) for one in value)
    if isinstance(value, str):
        return kind is str and not re.search("[\0\ud800-\udfff]", value)
    if isinstance(value, float):
        return kind is float and math.isfinite(value)
    return type(value) is kind or (kind is float and type(value) is int)
