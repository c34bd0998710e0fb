"""The forms with which an MCP server asks the user (elicitation), as questions with choices, and their answers."""

from __future__ import annotations

import math
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from mesh.base.errors import Refused

EMPTY = "(leave empty)"
"""Choice for a field that is not required."""


@dataclass(frozen=True, slots=True)
class FormField:
    """A field of a form; ``values`` has the value of each choice, by its label."""

    name: str
    question: str
    kind: str
    values: Mapping[str, object]
    is_required: bool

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
            about = ": ".join(one[key] for key in ("title", "description") if one.get(key))
            question = f"{name} ({about})" if about else name
            if not fields:
                question = f"{_asked_by(server, message)}\n{question}"
            if one["type"] not in ("string", "number", "integer", "boolean", "array"):
                return None
            fields.append(FormField(name, question, one["type"], _values(one), name in (schema.get("required") or ())))
    except (KeyError, TypeError, AttributeError, ValueError):
        return None
    return fields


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
            content[one.name] = _converted(one, answer)
        except (KeyError, ValueError):
            wanted = "a whole number" if one.kind == "integer" else "a number"
            if one.values:
                wanted = "only its choices"
            raise Refused(f"question {number} takes {wanted}", reason="answers") from None
    return content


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
