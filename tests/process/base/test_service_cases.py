"""A node as a service meets it: deep homes, a bare PATH and old files.

A missing network is in ``tests/lan/test_doctor.py``.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from mesh.base.names import base32
from node.base.system.systemd import parse_unit
from node.tasks.gc import BATCH
from tests.fakes.service_managers import ServiceManagers
from tests.process.machines.test_doctor import namespace
from tests.process.nodes import Node, repository, until
from tests.process.troubles import SYSTEM_PATH, open_clinic, patient, program, rows, start, up


@pytest.fixture
def mini(tmp_path: Path) -> Iterator[Node]:
    with open_clinic(tmp_path) as network:
        yield patient(network)


@pytest.mark.parametrize("linger", ["no", "absent"])
def test_install_and_status_tell_whether_the_node_outlives_the_login(mini: Node, linger: str):
    with closing(ServiceManagers(mini.user / "managers", linger=linger, works=linger != "absent")) as managers:
        mini.environ["PATH"] = f"{managers.folder}:{SYSTEM_PATH}"
        ran = mini.run("self", "service", "install", code=int(linger == "absent"))
        assert ("loginctl enable-linger" in ran.err, "does not manage services" in ran.err) == (
            linger == "no",
            linger == "absent",
        )
        assert mini.ask("self", "service", "status")["linger"] == {"no": False, "absent": None}[linger]


@pytest.mark.parametrize("length", [60, "hangul"])
def test_node_and_command_talk_however_long_the_users_home_is(
    tmp_path_factory: pytest.TempPathFactory, mini: Node, length: int | str
):
    base = tmp_path_factory.mktemp("h")
    user = base / ("한" * 60 if length == "hangul" else "x" * max(1, int(length) - len(str(base)) - 1))
    (user / "tmp").mkdir(parents=True)
    mini.environ |= {"HOME": str(user), "TMPDIR": str(user / "tmp")}
    mini.home, mini.words = user / ".local/share/hivemesh", lambda *words: [*mini.program, *words]
    mini.run("up", "-d", "--listen", "127.0.0.1:0", "--no-discovery", "--api", "off")
    assert mini.ask("status")["warnings"] == []
    assert [row for row in rows(mini) if row["state"] == "fail"] == []
    mini.run("down")


def test_a_bare_path_finds_the_users_agent_and_offers_no_other(mini: Node):
    (own := mini.user / ".local/bin").mkdir(parents=True)
    program(mini, "claude", "echo 2.1.357").rename(own / "claude")
    mini.environ |= {"PATH": "/usr/bin:/bin", "ANTHROPIC_API_KEY": "key-of-the-test"}
    up(mini, laptop := patient(mini.network, "laptop"))
    mini.network.pair(laptop, mini)
    assert mini.ask("status")["agents"] == {"claude": ""}
    refused = laptop.run("delegate", "mini", "--agent", "codex", "hello", cwd=repository(laptop), code=125)
    assert "Codex is not installed on mini" in refused.err
    with closing(ServiceManagers(mini.user / "managers")) as managers:
        mini.environ["PATH"] = f"{managers.folder}:{own}:{SYSTEM_PATH}"
        command, environ = parse_unit(Path(mini.ask("self", "service", "install")["file"]).read_bytes())
    assert str(own) in environ["PATH"].split(":")
    assert Path(command[0]).parent == Path(sys.executable).parent, (
        "the environment's own link, which an update of Python keeps"
    )


def test_the_node_answers_before_old_task_folders_are_gone_also_if_one_hangs(mini: Node):
    """Nobody serves the file system that is mounted on one folder, so a start that looked at it would never end."""
    folders = [mini.home / "tasks" / base32(os.urandom(10)) for _ in range(3 * BATCH)]
    for folder in folders:
        (folder / "tree").mkdir(parents=True)
    hung, outside = folders[0], mini.user / "own"
    (outside / "work").mkdir(parents=True)
    (mini.home / "tasks" / ("a" * 16)).symlink_to(outside)
    with namespace(
        mini, "mount", f"exec 3<>/dev/fuse && mount -i -t fuse -o fd=3,rootmode=40000,user_id=0,group_id=0 hung {hung}"
    ):
        start(mini)
        assert mini.ask("status")["node"]["name"] == "mini"
        until("all others are gone", lambda: set(os.listdir(hung.parent)) == {hung.name, "a" * 16}, 600)
        mini.run("down")
    assert (outside / "work").is_dir()
