"""The reports that hooks send to the node."""

from __future__ import annotations

import json

import pytest

from mesh.base.codec import Malformed
from node.hooks.event import ID_CHARS_MAX, LINE_BYTES_MAX, parse_report_untrusted


def report(**changes: str) -> bytes:
    return json.dumps({"agent": "claude", "name": "Stop", "session": "s"} | changes).encode()


def test_a_report_is_a_json_object_of_a_bounded_size():
    assert parse_report_untrusted(report(), 5).event.session == "s"
    for line in (b"", b"[]", report()[:-1], report(text="x" * LINE_BYTES_MAX)):
        with pytest.raises(Malformed, match="not a JSON object"):
            parse_report_untrusted(line, 5)


@pytest.mark.parametrize(
    "changes",
    [
        {"agent": "unheard-of"},
        {"name": "Unheard"},
        {"session": ""},
        {"session": "s" * (ID_CHARS_MAX + 1)},
        {"session": "s\x1b[2K"},
    ],
)
def test_a_report_names_a_known_event_and_a_printable_session(changes: dict[str, str]):
    with pytest.raises(Malformed, match="no known event of a session"):
        parse_report_untrusted(report(**changes), 5)
