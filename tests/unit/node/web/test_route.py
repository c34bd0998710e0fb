"""The encoding of replies and events."""

from __future__ import annotations

import json

from node.web.route import sse


def test_no_text_ends_an_event_or_begins_another():
    data = {"title": "a\n\nevent: inbox\r\ndata: {}\u2028\ud800"}
    name, line, *rest = sse("sessions", data).splitlines()
    assert (name, json.loads(line.removeprefix(b"data: ")), rest) == (b"event: sessions", data, [b""])
