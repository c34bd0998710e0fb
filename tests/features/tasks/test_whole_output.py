"""Output beyond the size limit of the logs: the caller gets all of it, or ends with 125."""

from __future__ import annotations

import json
import select
import signal
import subprocess
from functools import partial
from pathlib import Path

import pytest

from node.tasks import service
from node.tasks.state.run_times import RunTimes
from tests.features.fleet import open_network
from tests.process.nodes import Network, Node, until

LOG_BYTES = 1 << 20
COUNT = ("seq", "1200000")
"""A command that prints more than both logs, the pipes and the channel can take."""


def small_logs(network: Network, *names: str) -> list[Node]:
    nodes = network.mesh(*names)
    for node in nodes:
        node.run("config", "set", "tasks.output_bytes_max", str(LOG_BYTES))
    return nodes


def newest(node: Node) -> dict:
    return next(iter(node.ask("task", "list")), {})


def test_only_the_caller_slows_a_command_and_it_gets_every_byte_across_restarts(tmp_path: Path) -> None:
    at_home = subprocess.run(COUNT, capture_output=True, text=True, check=True).stdout
    with open_network(tmp_path) as network:
        laptop, mini = small_logs(network, "laptop", "mini")
        caller = laptop.begin("run", "mini", "--", "sh", "-c", '"$@"; "$@" >&2; exit 3', "-", *COUNT)
        until("the logs are full", lambda: newest(mini).get("output_bytes", 0) > 2 * LOG_BYTES)
        for node in (mini, laptop):
            node.end()
            node.up(listen=node.facts["listen"][0])
            until("they are linked", lambda: laptop.sees(mini) and mini.sees(laptop))
        task = newest(mini)
        assert task["state"] == "running"
        follower = laptop.begin("logs", task["task"], "-f")
        ran = laptop.finish(caller, code=3)
        assert ran.out == at_home
        assert at_home in ran.err
        for node in (laptop, mini):
            assert sum(path.stat().st_size for path in node.home.glob("tasks/*/log/*")) < 4 * LOG_BYTES
        last_line = laptop.finish(follower, code=125).err.splitlines()[-1]
        assert last_line.endswith("the command's own exit code was 3")
        laptop.run("logs", task["task"], "-f", "--since", str(2 * len(at_home) - 1000), code=3)
        laptop.run("wait", task["task"], code=3)


@pytest.mark.parametrize("options", [(), ("--split", "--parts", "1")])
def test_a_task_goes_on_without_a_stopped_caller_which_then_ends_with_125(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, options: tuple[str, ...]
) -> None:
    monkeypatch.setattr(service, "RunTimes", partial(RunTimes, caller_lease_s=0.3))
    with open_network(tmp_path) as network:
        laptop, _ = small_logs(network, "laptop", "mini")
        # Without a buffer, Python drops the rest of the write that the signal interrupts.
        caller = laptop.begin("--json", "run", "mini", *options, "--", *COUNT, PYTHONUNBUFFERED="1")
        until("it prints", lambda: select.select([caller.stdout], [], [], 0)[0])
        caller.send_signal(signal.SIGSTOP)
        until("it has ended", lambda: newest(laptop)["state"] == "done")
        caller.send_signal(signal.SIGCONT)
        *pieces, last = map(json.loads, laptop.finish(caller, code=125).out.splitlines())
        task = last["parts"][0]["task"] if options else last
        assert task["exit_code"] == 0
        assert sum(len(piece["data"]) for piece in pieces) + task["missing_output_bytes"] == task["output_bytes"]
