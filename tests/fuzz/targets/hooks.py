"""Fuzz entries for an agent's input to the hook, and for the hook's report to the node."""

from __future__ import annotations

import dataclasses
import json

from hypothesis import strategies as st

from node.hooks.event import parse_report_untrusted
from node.hooks.report import parse_object_untrusted, recognise_agent, report_fields
from tests.fuzz.target import Target
from tests.fuzz.targets.sessions import JSON

INPUT = {
    "session_id": "s",
    "cwd": "/a",
    "transcript_path": "/t",
    "tool_name": "Bash",
    "tool_input": {"command": "ls"},
    "background_tasks": [],
}
REPORT = {
    **report_fields(INPUT),
    "agent": "claude",
    "name": "Stop",
    "at_ms": 1,
    "parents": [7],
    "waits": True,
    "decision": {},
}


def take_input(data: bytes) -> None:
    if (fields := parse_object_untrusted(data)) is not None:
        recognise_agent(fields)
        report_fields(fields)


def take_report(data: bytes) -> None:
    json.dumps(dataclasses.asdict(parse_report_untrusted(data, 5)), ensure_ascii=False, allow_nan=False).encode()


def near(sound: dict) -> st.SearchStrategy[bytes]:
    changes = st.dictionaries(st.sampled_from(sorted(sound)), JSON | st.just("\ud800"), max_size=2)
    return changes.map(lambda changed: json.dumps(sound | changed).encode())


HOOKS = {
    "node.hooks.report.parse_object_untrusted": Target(take_input, (json.dumps(INPUT).encode(),), near=near(INPUT)),
    "node.hooks.event.parse_report_untrusted": Target(take_report, (json.dumps(REPORT).encode(),), near=near(REPORT)),
}
