"""OpenAPI document of the HTTP interface, made from the table of routes."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Any

from node import VERSION
from node.base.replies.schemas import reply_schemas
from node.web.route import Route

_FIELDS: dict[type, dict[str, Any]] = {
    str: {"type": "string"},
    int: {"type": "integer", "minimum": 0},
    float: {"type": "number"},
    bool: {"type": "boolean"},
    list: {"type": "array", "items": {"type": "string"}},
    dict: {"type": "object"},
}
_MEDIA = {"Events": "text/event-stream", "Text": "text/plain"}
_SHAPES = {
    "Object": "",
    "Error": "error:Fault",
    "Fault": "kind:string message:string hint:string",
    "Token": "id:string kind:string name:string rights:string[] subject:string? created_at:string expires_at:string?",
    "Proof": "proof:string",
    "Topology": "nodes:Object[] links:Link[]",
    "Link": "from:string to:string kind:string via:string[] rtt_ms:number?",
    "Project": "key:string project:string folder:string branch:string?",
    "Output": "pieces:Piece[] gaps:Object[] next:integer done:boolean",
    "Piece": "stream:string offset:integer",
    "Diff": "diff:string cut:boolean notes:string[]",
    "Document": "job:string document:string text:string",
    "JobDiff": "job:string diff:string cut:boolean files:Object[]",
    "Lesson": "lesson:string scope:string category:string state:string score:number sentence:string evidence:string "
    "use:string actions:Action[]",
}
"""The fields that a reply always has, as ``name:type``; ``?`` allows null and ``[]`` makes a list. The others are in
docs/reference/json.md. Sessions, tasks, inbox items, jobs and machines are declared in ``node.base.replies``.
"""


def _schema(kind: str) -> dict[str, Any]:
    if "|" in kind:
        return {"anyOf": list(map(_schema, kind.split("|")))}
    if kind.endswith("[]"):
        return {"type": "array", "items": _schema(kind[:-2])}
    if kind[0].isupper():
        return {"$ref": f"#/components/schemas/{kind}"}
    return {"type": [kind[:-1], "null"] if kind.endswith("?") else kind}


def _object(shape: str) -> dict[str, Any]:
    fields = dict(word.split(":") for word in shape.split())
    return {
        "type": "object",
        "properties": {name: _schema(kind) for name, kind in fields.items()},
        "required": list(fields),
    }


def _components() -> dict[str, Any]:
    declared = reply_schemas()
    declared["Task"]["required"].append("actions")  # Commands print it without them, but every route adds them.
    return declared | {name: _object(shape) for name, shape in _SHAPES.items()}


def _operation(route: Route) -> dict[str, Any]:
    parameters = [
        {"name": name, "in": "path", "required": True, "schema": _FIELDS[str]}
        for name in re.findall(r"{(\w+)}", route.path)
    ]
    content = {
        _MEDIA.get(route.reply, "application/json"): {
            "schema": _FIELDS[str] if route.reply in _MEDIA else _schema(route.reply)
        }
    }
    found: dict[str, Any] = {
        "operationId": "_".join([route.method.lower(), *re.findall(r"\w+", route.path.removeprefix("/api"))]),
        "summary": route.summary,
        "security": [] if route.right is None else [{"bearer": [route.right] if route.right else []}],
        "parameters": parameters,
        "responses": {
            str(route.status): {"description": "Done.", "content": content},
            "default": {"$ref": "#/components/responses/Error"},
        },
    }
    if route.method == "GET":
        parameters += [
            {"name": name, "in": "query", "required": name in route.required, "schema": _FIELDS[kind]}
            for name, kind in route.fields.items()
        ]
    else:
        body = {
            "type": "object",
            "properties": {name: _FIELDS[kind] for name, kind in route.fields.items()},
            "required": list(route.required),
        }
        found["requestBody"] = {
            "required": bool(route.required),
            "content": {"application/json": {"schema": body | {"additionalProperties": False}}},
        }
    return found


def openapi_document(routes: Iterable[Route]) -> dict[str, Any]:
    """Describe routes in OpenAPI 3.1."""
    paths: dict[str, dict[str, Any]] = {}
    for route in routes:
        paths.setdefault(route.path, {})[route.method.lower()] = _operation(route)
    return {
        "openapi": "3.1.0",
        "info": {
            "title": "HiveMesh node",
            "version": VERSION,
            "description": "Fields may be added to every object, and are never renamed.",
        },
        "paths": paths,
        "components": {
            "schemas": _components(),
            "responses": {
                "Error": {"description": "Not done.", "content": {"application/json": {"schema": _schema("Error")}}}
            },
            "securitySchemes": {"bearer": {"type": "http", "scheme": "bearer"}},
        },
    }
