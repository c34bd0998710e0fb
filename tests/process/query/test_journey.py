"""An outsider gets a cited answer from a real server."""

from __future__ import annotations

import hashlib
import json
import subprocess

from tests.process.query.test_serve import repository, server

__all__ = ["repository", "server"]  # fixtures


def test_a_cited_answer_checks_against_a_clone(server, repository):
    _, token = server.grant()
    status, headers, body = server.ask(token, {"question": "how do I boil water?", "limit": 1})
    answer = json.loads(body)
    assert (status, answer["status"]) == (200, "ok")
    citation = answer["answers"][0]["citation"]
    blob = subprocess.run(
        ["git", "-C", str(repository), "cat-file", "blob", citation["blob"]], capture_output=True, check=True
    ).stdout
    low, high = citation["bytes"]
    assert hashlib.sha256(blob[low:high]).hexdigest() == citation["sha256"]
    assert blob[low:high].decode() == answer["answers"][0]["text"]
    assert not [name for name in headers if name.startswith("access-control")]
    assert answer["budget"]["used"] == 1
