"""After ``settle``, one look at any node is enough."""

from __future__ import annotations

import signal
from pathlib import Path

import pytest

from mesh.base.names import NodeId
from mesh.replica.replica import MergeResult, Replica
from tests.features import fleet as in_process
from tests.process import coordination, nodes
from tests.process.coordination import operate
from tests.process.nodes import Network, open_network, repository, until
from tests.process.settle import settle, try_to_settle
from tests.support.queue.time_out import TimedOut


def test_another_machine_shows_each_change_at_the_first_look(tmp_path: Path) -> None:
    with coordination.open_fleet(tmp_path, "laptop", "mini") as fleet:
        laptop, mini = fleet.nodes
        session = fleet.session(mini, repository(mini))

        def shown() -> dict[str, object]:
            fleet.settle()
            [row] = operate(laptop, "fleet", all=True)
            return row

        for number in range(2):
            # No hook tells the node of these lines, and a change of details is published late.
            session.transcript.title(f"step {number}")
            session.save()
            assert shown()["title"] == f"step {number}"
            mini.run("lesson", "add", f"Write the word number{number} in each commit")
            fleet.settle()
            assert len(operate(laptop, "hive.lessons")) == number + 1
        session.kill()
        assert shown()["status"] == "ended"


def test_a_change_that_waits_for_a_rate_limit_is_shown_at_the_first_look(tmp_path: Path) -> None:
    with in_process.open_fleet(tmp_path) as fleet:
        laptop, mini = fleet.nodes
        names = [f"mini{number}" for number in range(6)]
        shown = []
        for name in names:
            mini.run("config", "set", "name", name)
            fleet.settle()
            shown += [peer["name"] for peer in laptop.peers() if peer["name"] != "laptop"]
        assert shown == names


def test_a_time_out_says_what_was_busy(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    take = Replica.take_untrusted

    async def take_nothing(replica: Replica, wires: object, source: NodeId) -> MergeResult:
        return await take(replica, [], source)

    with in_process.open_fleet(tmp_path) as fleet:
        fleet.settle()
        monkeypatch.setattr(Replica, "take_untrusted", take_nothing)
        fleet.nodes[1].run("lesson", "add", "Write short commit subjects")
        with pytest.raises(TimedOut, match=r"laptop and mini differ in records of the kind lesson"):
            settle(fleet.nodes, time_s=0.2)
        assert not try_to_settle(fleet.nodes, 0.2)


def test_a_command_sees_what_the_one_before_did_on_another_machine(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(nodes, "SETTLE_S", nodes.NEAR_S)
    with in_process.open_fleet(tmp_path) as fleet:
        laptop, mini = fleet.nodes
        for number in range(5):
            mini.run("config", "set", "name", f"mini{number}")
            assert f"mini{number}" in laptop.run("machine", "list").out


def test_a_command_waits_only_after_a_change_and_outside_a_race(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    network = Network(tmp_path)
    results = [False, True]
    monkeypatch.setattr(nodes, "try_to_settle", lambda *_: results.pop())
    network.before_command(("--json", "task", "list"))
    network.before_command(("lesson", "add"))
    with network.racing():
        network.before_command(("lesson", "add"))
    until("a look", lambda: network.before_command(("status",)) is None)
    assert results == [False, True]
    network.before_command(("lesson", "add"))
    assert results == [False]
    network.before_command(("lesson", "add"))
    assert results == []
    network.before_command(("lesson", "add"))  # The nodes did not come to rest, so there is no further try.


def test_a_stopped_node_is_not_waited_for(tmp_path: Path) -> None:
    with open_network(tmp_path) as network:
        node = network.node("laptop").up()
        node.process.send_signal(signal.SIGSTOP)
        try:
            until("it is left out", lambda: try_to_settle([node], 0.1))
        finally:
            node.process.send_signal(signal.SIGCONT)
