"""Calls the operations in a JSON file, with the rights of whoever started it, and writes their results beside it."""

import json
import sys
from pathlib import Path

from mesh.base.errors import MeshError
from node.base.home.paths import find_home
from node.cli.client import call

WAITING = ("work.ask_human", "session.wait", "job.follow")


def call_all(home: str, calls: dict[str, dict[str, object]]) -> dict[str, object]:
    events: list[object] = []
    results: dict[str, object] = {"events": events}
    for name, args in calls.items():
        timeout_s = 1 if name in WAITING else 60
        try:
            results[name] = call(find_home(home, {}), name, args, timeout_s=timeout_s, on_event=events.append)
        except MeshError as error:
            results[name] = error.message
    return results


if __name__ == "__main__":
    file = Path(sys.argv[1])
    file.write_text(json.dumps(call_all(*json.loads(file.read_text())), default=str))
    file.rename(file.with_suffix(".done"))
