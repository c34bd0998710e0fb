"""Workers that join by the guide's script, on real installations; afterwards only the laptop is typed on."""

from __future__ import annotations

import re
import subprocess
from contextlib import ExitStack
from pathlib import Path

import pytest

from node import VERSION
from tests.effort import soak_only
from tests.fakes.ports import free_port
from tests.fakes.service_managers import ServiceManagers
from tests.process.learning.test_curriculum import delegated, worker
from tests.process.nodes import ROOT, Node, open_network, repository, until
from tests.released.installation import Installation
from tests.released.updates import BRIEF, WAIT_S, saved, status, variant

RULE = "deny command=deploy"


def script_of_guide(link: str) -> str:
    """Return the lines that the guide's script runs as the user."""
    page = (ROOT / "docs/guides/machines.md").read_text()
    [lines] = re.findall(r"<<'END'\n(.*?)^END$", page, re.DOTALL | re.MULTILINE)
    return lines.replace("hmi_...", link)


def run_script(node: Node, wheel: Path, managers: ServiceManagers, link: str) -> None:
    installed = Installation(node.user / "installed", wheel)
    installed.given_to(node)
    programs = node.user / ".local/bin"
    programs.mkdir(parents=True)
    (programs / "pipx").write_text(f"#!/bin/sh\nln -s '{installed.program}' '{programs}'\n")
    (programs / "pipx").chmod(0o755)
    node.environ |= {"PATH": f"{managers.folder}:{node.environ['PATH']}", "HIVEMESH_HOME": str(node.home)}
    # The machines share one host, and the stand-in for the agent reports through a file.
    shared = f'listen = ["127.0.0.1:{free_port()}"]\ndiscovery = false\napi.listen = "off"\n'
    node.settings = shared + node.settings
    node.prepare_start()
    (node.user / ".claude").mkdir()
    (node.user / ".claude/.credentials.json").write_text('{"claudeAiOauth": {"accessToken": "of-the-worker"}}')
    ran = subprocess.run(
        ["sh"],
        input=script_of_guide(link),
        env=node.environ,
        cwd=node.user,
        capture_output=True,
        text=True,
        timeout=300,
    )
    assert ran.returncode == 0, ran.stderr


@pytest.mark.parametrize(("count", "dead"), [(2, 1), *soak_only((10, 3))])
def test_workers_of_the_guides_script_need_no_hand(tmp_path: Path, count: int, dead: int) -> None:
    with open_network(tmp_path) as network, ExitStack() as stack:
        laptop = network.node("laptop").up()
        laptop.run("rule", "add", RULE, "--everywhere")
        laptop.run("spend", "limit", "120", "--per", "day")
        link = laptop.ask("invite", "--role", "worker", "--uses", str(count))["link"]
        wheel = saved(variant("0.7.99", BRIEF), tmp_path)
        workers = [worker(network, f"vm{number}") for number in range(count)]
        for node in workers:
            managers = ServiceManagers(node.user / "managers")
            stack.callback(managers.close)
            stack.callback(node.run, "down", code=None)
            run_script(node, wheel, managers, link)
        until("all are linked", lambda: laptop.sees(*workers), 60)

        def all_have(*lines: str) -> bool:
            return all(
                sorted(re.findall(r"deploy|usd=\d+", node.run("rule", "list").out)) == list(lines) for node in workers
            )

        until("the first lines bind", lambda: all_have("deploy", "usd=120"), 120)
        laptop.run("spend", "limit", "150", "--per", "day")
        laptop.run("rule", "remove", *(str(row["number"]) for row in laptop.ask("rule") if row["rule"] == RULE))
        until("only the higher limit binds", lambda: all_have("usd=150"), 120)

        laptop.run("lesson", "add", "Count the wombats first")
        shop = repository(laptop)
        for node in workers:
            assert "Count the wombats" in delegated(laptop, node, shop, "go")

        laptop.run("machine", "update", "--all", "--yes", timeout_s=WAIT_S)
        for node in workers:
            until("it runs the update", lambda node=node: status(node).get("node", {}).get("version") == VERSION, 60)
        until("all are back", lambda: laptop.sees(*workers), 60)
        run = "run", "any", "--all", "--no-tree", "--", "echo", "hi"
        assert laptop.run(*run).out.count("hi") == count

        for node in workers[:dead]:
            node.run("down")
        laptop.run("machine", "remove", *(node.name for node in workers[:dead]), "--yes")
        assert laptop.run(*run).out.count("hi") == count - dead
        assert [node.ask("inbox") for node in workers[dead:]] == [[]] * (count - dead)
