"""``events`` on real nodes (``node.machines.node_handlers``)."""

from __future__ import annotations

import json

import pytest

from tests.process.nodes import open_network


@pytest.fixture
def network(tmp_path):
    with open_network(tmp_path) as found:
        yield found


def test_events_has_each_state_of_a_task_once_and_follows(network):
    laptop, mini = network.mesh("laptop", "mini")
    assert "no events" in mini.run("self", "events").err
    following = mini.begin("self", "events", "--since", "1h", "--follow", "--json")
    task = laptop.lines("run", "mini", "--no-tree", "--", "sh", "-c", "exit 3", code=3)[-1]
    assert [row["event"] for row in laptop.lines("self", "events")] == [
        f"task.{one['state']}" for one in task["transitions"]
    ]

    rows = mini.lines("self", "events")
    assert [row["event"] for row in rows][-3:] == ["task.starting", "task.running", "task.failed"]
    assert (
        rows[-1].items()
        >= {"task": task["task"], "name": "mini", "requester": "laptop", "exit_code": 3, "session": None}.items()
    )
    assert [json.loads(following.stdout.readline()) for _ in rows] == rows

    mini.kill()
    mini.finish(following, code=1)
    assert mini.up().lines("self", "events", "--since", rows[0]["at"]) == rows
    assert "exit_code=3" in mini.run("self", "events").out.splitlines()[-1]
