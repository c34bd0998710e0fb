"""``invite --ssh``: one command installs hivemesh on another machine, starts its node and joins it.

The other machine is reached through a real sshd.
"""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.process.nodes import Node, open_network, until
from tests.process.ssh_host import SshHost


@pytest.fixture(scope="module")
def laptop(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    with open_network(tmp_path_factory.mktemp("network")) as network:
        yield network.node("laptop").up()


@pytest.fixture
def mini(laptop: Node, tmp_path: Path) -> Iterator[SshHost]:
    host = SshHost(laptop, tmp_path)
    yield host
    host.close()


def test_a_machine_is_added_in_one_command_which_can_be_repeated(laptop: Node, mini: SshHost) -> None:
    (mini.home / ".bashrc").write_text("echo hello; printf 'a line without an end'\n")
    first = laptop.run("invite", "--ssh", "mini", timeout_s=180)
    assert first.out.startswith("mini~")
    rights, *lines = first.err.splitlines()
    assert rights.startswith("The new machine can read")
    steps = [line.split()[0] for line in lines if not line.startswith(" ")]
    assert steps == ["connecting", "it", "copying", "installing", "terminals", "starting", "joining", "tasks", "to"]
    until("the machines are linked", lambda: laptop.peer("mini").get("link") == "direct")
    assert laptop.ask("invite", "list") == []

    again = laptop.ask("invite", "--ssh", "mini")
    assert again == again | {"ssh": "mini", "name": "mini", "installed": False, "started": False, "joined": False}

    said = (mini.folder / "calls").read_text()
    assert "dd bs=1" in said
    assert "hmi_" not in said, "the invite was in the command line of a process"
    assert [path.name for path in (mini.home / ".local/lib").iterdir()] == ["hivemesh"]


@pytest.mark.parametrize(
    "words",
    [("--ssh=-oProxyCommand=id",), ("--ssh", ""), ("--ssh", "mini", "--code"), ("--ssh", "mini", "--expires", "1h")],
)
def test_what_does_not_fit_is_refused_before_anything_happens(tmp_path: Path, words: tuple[str, ...]) -> None:
    with open_network(tmp_path) as network:
        assert network.node("laptop").ask("invite", *words, code=2)["error"]["kind"] == "usage"
