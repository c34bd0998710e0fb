"""A node as a service meets it: a deep home, and a system without a service manager."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from tests.process.nodes import Node
from tests.process.troubles import SYSTEM_PATH, open_clinic, patient, rows
from tests.support.fakes.service_managers import ServiceManagers


@pytest.fixture
def mini(tmp_path: Path) -> Iterator[Node]:
    with open_clinic(tmp_path) as network:
        yield patient(network)


def test_install_and_status_tell_that_no_service_manager_runs(mini: Node):
    with closing(ServiceManagers(mini.user / "managers", linger="absent", works=False)) as managers:
        mini.environ["PATH"] = f"{managers.folder}:{SYSTEM_PATH}"
        said = mini.run("self", "service", "install", code=1).err
        assert "does not manage services" in said
        assert "loginctl enable-linger" not in said
        assert mini.ask("self", "service", "status")["linger"] is None


def test_node_and_command_talk_however_long_the_users_home_is(tmp_path_factory: pytest.TempPathFactory, mini: Node):
    base = tmp_path_factory.mktemp("h")
    user = base / ("x" * max(1, 60 - len(str(base)) - 1))
    (user / "tmp").mkdir(parents=True)
    mini.environ |= {"HOME": str(user), "TMPDIR": str(user / "tmp")}
    mini.home, mini.words = user / ".local/share/hivemesh", lambda *words: [*mini.program, *words]
    mini.run("up", "-d", "--listen", "127.0.0.1:0", "--no-discovery", "--api", "off")
    assert mini.ask("status")["warnings"] == []
    assert [row for row in rows(mini) if row["state"] == "fail"] == []
    mini.run("down")
