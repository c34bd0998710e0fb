"""A plan written back as TOML, for a person to read or edit."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

from msgspec import to_builtins

from node.jobs.plan.plan import Plan, Verifier

_ESCAPES = {'"': '\\"', "\\": "\\\\", "\n": "\\n", "\t": "\\t"}
_BARE_KEY = re.compile(r"[A-Za-z0-9_-]+")


def to_toml(plan: Plan) -> str:
    """Write a plan so that it is read back as the same plan. Characters that a terminal would obey are escaped."""
    top: dict[str, Any] = {
        key: getattr(plan, key)
        for key in ("name", "goal", "budget_usd", "parallel", "decided", "out_of_scope")
        if getattr(plan, key)
    }
    if plan.goal:
        top |= {"decided": plan.decided, "out_of_scope": plan.out_of_scope}
    blocks = [_table("", top)] if top else []
    if plan.profile:
        blocks.append(_table("[profile]", plan.profile))
    blocks += [_table("[[requirement]]", to_builtins(one)) for one in plan.requirements]
    blocks += [_table("[[part]]", to_builtins(one)) for one in plan.parts]
    for step in plan.steps:
        blocks.append(
            _table("[[task]]", _in_minutes({key: value for key, value in to_builtins(step).items() if key != "verify"}))
        )
        blocks += [_table("[[task.verify]]", _verifier(one)) for one in step.verify]
    return "\n".join(blocks)


def _verifier(verifier: Verifier) -> dict[str, Any]:
    fields = _in_minutes(to_builtins(verifier))
    kind, text = fields.pop("kind"), fields.pop("text")
    if not verifier.model or kind == "agent":
        return {kind: text, **fields}
    return {"kind": kind, "text": text, **fields}


def _in_minutes(fields: dict[str, Any]) -> dict[str, Any]:
    if fields.get("timeout_s", 1) % 60 == 0:
        fields["timeout_min"] = fields.pop("timeout_s") // 60
    return fields


def _table(header: str, fields: Mapping[str, Any]) -> str:
    return "".join(
        [
            f"{header}\n" if header else "",
            *(f"{_key(key)} = {_value(value, is_alone=True)}\n" for key, value in fields.items()),
        ]
    )


def _key(key: str) -> str:
    return key if _BARE_KEY.fullmatch(key) else _value(key)


def _value(value: object, *, is_alone: bool = False) -> str:
    if isinstance(value, str):
        if is_alone and "\n" in value:
            return '"""\n' + "\n".join(map(_escaped, value.split("\n"))) + '"""'
        return f'"{_escaped(value)}"'
    if isinstance(value, Mapping):
        return "{ " + ", ".join(f"{_key(key)} = {_value(item)}" for key, item in value.items()) + " }"
    if isinstance(value, list | tuple):
        items = [_value(item) for item in value]
        if is_alone and sum(map(len, items)) > 60:
            return "[\n" + "".join(f"  {item},\n" for item in items) + "]"
        return f"[{', '.join(items)}]"
    return str(value).lower()


def _escaped(text: str) -> str:
    return "".join(_ESCAPES.get(char) or (char if char.isprintable() else f"\\U{ord(char):08x}") for char in text)
