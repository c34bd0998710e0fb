"""Checks the page's reads of replies: ``python -m tests.support.reference.page_types PATH_OF_TSC``.

The page names a reply's type in a comment, as in ``(/** @type {Session} */ row)``. The rest of it has no types, so
only the errors that concern a reply count.
"""

from __future__ import annotations

import json
import re
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

from node.base.replies.schemas import reply_schemas

PAGE = Path(__file__).parents[3] / "node/web/page"
_OPTIONS = {"checkJs": True, "noEmit": True, "strict": False, "skipLibCheck": True, "target": "esnext", "types": []}
_RENAMED = {"Worker": "WorkerMachine"}  # Browsers have a Worker.
_STREAMED = ("Session", "Task", "InboxItem", "Peer")
"""The stream of events adds ``key`` to these."""


def _type(schema: dict[str, Any]) -> str:
    if "anyOf" in schema:
        return " | ".join(map(_type, schema["anyOf"]))
    if "$ref" in schema:
        return schema["$ref"].rpartition("/")[2]
    kind = schema.get("type", "any")
    if kind == "array":
        return f"Array<{_type(schema['items'])}>"
    if kind == "object":
        return f"Record<string, {_type(schema.get('additionalProperties', {}))}>"
    return "number" if kind == "integer" else kind


def definitions() -> dict[str, str]:
    """Return the TypeScript definition of each declared object by its name."""
    found = {"Fetched": "type Fetched<Reply> = { value?: Reply; error?: any };"}
    for declared, schema in reply_schemas().items():
        fields = [f"{field}?: {_type(kind)}" for field, kind in schema["properties"].items()]
        if declared in _STREAMED:
            fields.append("key?: string")
        name = _RENAMED.get(declared, declared)
        found[name] = f"type {name} = {{ {'; '.join(fields)} }};"
    return found


def check(tsc: str) -> list[str]:
    """Return TypeScript's errors about replies and about unknown names."""
    types = definitions()
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "replies.d.ts").write_text("\n".join(types.values()))
        Path(folder, "misspelt.js").write_text("export const read = (/** @type {Session} */ row) => row.misspelt;")
        config = {"compilerOptions": _OPTIONS, "include": ["*", f"{PAGE}/**/*.js"], "exclude": [f"{PAGE}/worker.js"]}
        Path(folder, "tsconfig.json").write_text(json.dumps(config))
        done = subprocess.run([tsc, "--project", folder, "--pretty", "false"], capture_output=True, text=True)
    concerns = re.compile(rf"\b({'|'.join(types)})\b|Cannot find name")
    errors = [error for error in re.split(r"\n(?=\S)", done.stdout.strip()) if concerns.search(error)]
    of_page = [error for error in errors if "misspelt.js" not in error]
    if of_page == errors:
        sys.exit(f"TypeScript did not find the misspelt field that proves the check:\n{done.stdout}{done.stderr}")
    return of_page


if __name__ == "__main__":
    sys.exit("\n".join(check(sys.argv[1])) or 0)
