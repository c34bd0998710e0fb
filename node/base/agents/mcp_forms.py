"""The forms with which an MCP server asks the user (elicitation), as questions with choices, and their answers."""

from __future__ import annotations

import math
import re
from collections.abc import Mapping
from dataclasses import dataclass, replace
from datetime import datetime
from typing import Any

from mesh.base.errors import Refused

EMPTY = "(leave empty)"
"""Choice for a field that is not required."""
_LIMITS = {
    "string": ("minLength", "maxLength", " characters"),
    "number": ("minimum", "maximum", ""),
    "integer": ("minimum", "maximum", ""),
    "array": ("minItems", "maxItems", " choices"),
    "boolean": ("", "", ""),
}
"""For each type of field, the keys of its limits and their unit."""
_FORMATS = {
    "email": ("an email address", r"[^@\s]+@[^@\s]+"),
    "uri": ("a URI", r"[A-Za-z][A-Za-z0-9+.-]*:\S+"),
    "date": ("a date such as 2030-01-31", r"\d{4}-\d\d-\d\d"),
    "date-time": ("a time such as 2030-01-31T09:30:00Z", r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d)"),
}
_KEYS = {"type", "title", "description", "default", "format", "enum", "enumNames", "oneOf", "anyOf", "items"}
"""The other keys that the protocol allows. A further one, such as ``pattern``, would not be checked."""


@dataclass(frozen=True, slots=True)
class FormField:
    """A field of a form; ``values`` has the value of each choice, by its label."""

    name: str
    question: str
    kind: str
    values: Mapping[str, object]
    is_required: bool
    low: float | None
    high: float | None
    format: str | None

    def limits(self) -> list[str]:
        """Describe the limits of an answer."""
        unit = _LIMITS[self.kind][2]
        found = [_FORMATS[self.format][0]] if self.format else []
        if self.low is not None:
            found.append(f"at least {self.low}{unit}")
        if self.high is not None:
            found.append(f"at most {self.high}{unit}")
        return found

    def as_question(self) -> dict[str, Any]:
        """Write it as a question of ``AskUserQuestion``."""
        labels = [*self.values] if self.is_required else [*self.values, EMPTY]
        options = [{"label": label} for label in labels]
        return {"question": self.question, "options": options, "multiSelect": self.kind == "array"}


def read_form_untrusted(server: object, message: object, schema: Any) -> list[FormField] | None:
    """List the fields of a form; the first question begins with the message. None if the schema is not understood."""
    fields: list[FormField] = []
    try:
        for name, one in schema["properties"].items():
            field = _read_field(name, one, is_required=name in (schema.get("required") or ()))
            if not fields:
                field = replace(field, question=f"{_asked_by(server, message)}\n{field.question}")
            fields.append(field)
    except (KeyError, TypeError, AttributeError, ValueError):
        return None
    return fields


def _read_field(name: str, schema: Any, *, is_required: bool) -> FormField:
    given = {key: value for key, value in schema.items() if value is not None}
    low_key, high_key, _ = _LIMITS[given["type"]]
    low, high = given.pop(low_key, None), given.pop(high_key, None)
    if {*given, *given.get("items", ())} - _KEYS or not all(isinstance(one, int | float | None) for one in (low, high)):
        raise ValueError("a constraint is unknown")
    about = ": ".join(given[key] for key in ("title", "description") if given.get(key))
    question = f"{name} ({about})" if about else name
    field = FormField(name, question, given["type"], _values(given), is_required, low, high, given.get("format"))
    facts = field.limits()
    if "default" in given:
        facts.append(f"default: {_shown_default(field, given['default'])}")
    return replace(field, question=f"{question} [{', '.join(facts)}]") if facts else field


def _shown_default(field: FormField, default: object) -> str:
    labels = {str(value): label for label, value in field.values.items()}
    parts = default if isinstance(default, list) else [default]
    return ", ".join(labels.get(str(part), str(part)) for part in parts) or "empty"


def shown_form(server: object, message: object, schema: object, url: object) -> dict[str, Any]:
    """Write any request of a server as the input of ``AskUserQuestion``, also one that only leads to a web page."""
    fields = read_form_untrusted(server, message, schema)
    if fields:
        return {"questions": [one.as_question() for one in fields]}
    if fields is not None and not url:
        return {"questions": [{"question": _asked_by(server, message), "options": [{"label": "Yes"}, {"label": "No"}]}]}
    return {"questions": [{"question": f"{_asked_by(server, message)}\n{url or ''}".rstrip()}]}


def _asked_by(server: object, message: object) -> str:
    """Name the server that asks, since its question is not the agent's."""
    return f"{message} (asked by the MCP server {server})"


def _values(schema: Any) -> dict[str, object]:
    if schema["type"] == "boolean":
        return {"Yes": True, "No": False}
    is_list = schema["type"] == "array"
    if is_list:
        schema = schema["items"]
    titled, plain = schema.get("oneOf") or schema.get("anyOf") or (), schema.get("enum") or ()
    pairs = [(one.get("title") or one["const"], one["const"]) for one in titled]
    pairs += zip(schema.get("enumNames") or plain, plain, strict=True)
    values = {str(label): value for label, value in pairs}
    if len(values) != len(pairs) or EMPTY in values or (is_list and any(", " in label for label in values)):
        raise ValueError("an answer would not tell the choices apart")
    return values


def form_content(fields: list[FormField], answers: Mapping[str, str]) -> dict[str, object]:
    """Convert the answers, by the text of their questions, to the types of the form.

    Raises:
        Refused: An answer does not suit its field.
    """
    content: dict[str, object] = {}
    for number, one in enumerate(fields, 1):
        answer = answers[one.question]
        if answer == EMPTY and not one.is_required:
            continue
        try:
            content[one.name] = value = _converted(one, answer)
            _check_limits(one, value)
        except (KeyError, ValueError):
            wanted = {"integer": ["a whole number"], "number": ["a number"]}.get(one.kind, [])
            if one.values:
                wanted = ["only its choices"]
            raise Refused(f"question {number} takes {', '.join(wanted + one.limits())}", reason="answers") from None
    return content


def _check_limits(field: FormField, value: Any) -> None:
    size = len(value) if isinstance(value, str | list) else value
    if (field.low is not None and size < field.low) or (field.high is not None and size > field.high):
        raise ValueError("it is outside the limits")
    if field.format and not re.fullmatch(_FORMATS[field.format][1], str(value)):
        raise ValueError("it has another format")
    if field.format in ("date", "date-time"):
        datetime.fromisoformat(str(value))


def _converted(field: FormField, answer: str) -> object:
    if field.kind == "array":
        return [field.values[label] if field.values else label for label in answer.split(", ")]
    if field.values:
        return field.values[answer]
    if field.kind == "string":
        return answer
    if not math.isfinite(float(answer)):
        raise ValueError("JSON has no such number")
    return int(answer) if field.kind == "integer" else float(answer)
