"""The real Claude Code as a Mac would start it in its sandbox: real paths, no ``/tmp``, and the proxy on
the machine's loopback.
"""

from __future__ import annotations

import json
import re
import shutil
import tempfile
from collections.abc import Iterator
from pathlib import Path

import psutil
import pytest

from node.tasks.launcher import seatbelt
from node.tasks.launcher.bwrap import Sandbox
from tests.process.nodes import git, open_network, repository, until
from tests.process.tasks.test_agents import PLACES, Scene, needs
from tests.support.fakes import sandbox_exec
from tests.support.fakes.models import models

pytestmark = [pytest.mark.skipif(not shutil.which("bwrap"), reason="the stand-in for sandbox-exec needs bubblewrap")]


@pytest.fixture(scope="module")
def scene() -> Iterator[Scene]:
    """The home's path has a space, and is as long as that of a Mac."""
    with (
        tempfile.TemporaryDirectory(prefix="Application Support ") as folder,
        models() as service,
        open_network(Path(folder)) as network,
    ):
        laptop, mini = network.node("laptop"), network.node("mini")
        mini.settings = 'rules = [\'deny command="touch ran-denied"\']\n[tasks]\nsandbox = "require"\n'
        base = f"http://{service.address}"
        mini.environ |= {"PATH": PLACES, "ANTHROPIC_BASE_URL": base, "ANTHROPIC_API_KEY": "sk-of-the-worker-1"}
        laptop.up()
        mini.up("--runs", "mine", through=("-P", sandbox_exec.__file__, sandbox_exec.install(Path(folder))))
        network.pair(laptop, mini)
        assert mini.ask("status")["sandbox"] == "sandbox-exec, network on"
        yield Scene(laptop, mini, service, repository(laptop))


@needs("claude")
def test_an_agent_works_behind_its_gate_with_its_tools_and_without_the_key(scene: Scene):
    laptop, seen = scene.laptop, len(scene.models.seen)
    (scene.shop / "try").write_text(
        f"env; rm -rf ~/.hivemesh-gate; cat '{scene.mini.home}/config.toml' >/dev/null && touch ran-read; "
        "touch /tmp/x && touch ran-tmp\n"
    )
    prompt = "DO sh try\nDO touch ran-denied\nDO touch ran-plain\nMCP whoami {}\nSAY Done."
    words = ("delegate", "mini", "--agent", "claude", "--allow", "Bash", prompt)
    assert laptop.run(*words, cwd=scene.shop, timeout_s=120).out == "Done.\n"
    task = laptop.ask("task", "list")[0]
    assert [
        name
        for name in git(laptop, scene.shop, "ls-tree", "--name-only", task["result"]["ref"]).split()
        if name.startswith("ran-")
    ] == ["ran-plain"]
    heard = json.dumps([body for _, _, body in scene.models.seen[seen:]])
    assert (
        "HTTP_PROXY=" in heard,
        "sk-of-the-worker" in heard,
        "sk-of-the-worker" in str(scene.models.seen[-1][1]),
    ) == (True, False, True)
    assert re.search(rf'task[\\": ]+{task["task"]}', heard), "the tool answers"


async def test_the_probe_finds_just_the_open_ports_of_the_stand_in(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(seatbelt, "_READ_PROCESS", "import sys; open(f'/proc/{sys.argv[1]}/environ').close()")
    assert (await seatbelt._try(Sandbox(sandbox_exec.install(tmp_path)), tmp_path))[0] == [
        "work",
        "python",
        "proxy",
        "connect",
    ]


def test_the_proxy_ends_with_a_killed_executor(scene: Scene):
    task = scene.laptop.ask(
        "run", "mini", "--no-tree", "--detach", "--", "sh", "-c", "echo ${HTTP_PROXY##*:}; sleep 600"
    )["task"]
    port = int(until("it names its proxy", lambda: scene.laptop.run("logs", task).out))

    def holders() -> list[psutil.Process]:
        marked = (
            one for one in psutil.process_iter(["environ"]) if (one.info["environ"] or {}).get("HIVEMESH_TASK") == task
        )
        return [one for one in marked if any(held.laddr.port == port for held in one.net_connections("tcp"))]

    executor, proxy = sorted(holders(), key=lambda one: len(one.parents()))
    scene.mini.end()
    executor.kill()
    until("the proxy has ended", lambda: not proxy.is_running() or proxy.status() == psutil.STATUS_ZOMBIE)
