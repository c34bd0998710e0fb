"""``invite --ssh``: one command installs hivemesh on another machine, starts its node and joins it.

The other machine is reached through a real sshd. Where only its answers matter, a program stands in for ``ssh``.
"""

from __future__ import annotations

import json
import sys
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from node.base.home.paths import find_home
from node.base.operations.caller import AGENT_MARKS
from node.cli.client import call
from tests.fakes.commands import interrupt
from tests.fakes.service_managers import ServiceManagers
from tests.process.nodes import ROOT, Node, open_network, until
from tests.process.ssh_host import SshHost
from tests.process.terminals import needs_tmux
from tests.process.tui import open_window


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

    (mini.home / ".local/lib/hivemesh/build").write_text("another build of this version")
    before = json.loads(mini.run("--json", "status").stdout)["node"]
    updated = laptop.ask("invite", "--ssh", "mini", timeout_s=180)
    assert updated == again | {"installed": True}
    after = json.loads(mini.run("--json", "status").stdout)["node"]
    assert (after["id"], after["boot"] != before["boot"]) == (before["id"], True)

    said = (mini.folder / "calls").read_text()
    assert "dd bs=1" in said
    assert "hmi_" not in said, "the invite was in the command line of a process"
    assert [path.name for path in (mini.home / ".local/lib").iterdir()] == ["hivemesh"]


@needs_tmux
@pytest.mark.parametrize("answer", ["c", "--yes"])
def test_only_a_typed_answer_gives_the_rights_on_both_machines(tmp_path: Path, answer: str) -> None:
    with (
        open_network(tmp_path) as network,
        closing(SshHost(laptop := network.node("laptop"), tmp_path / "ssh")) as mini,
    ):
        mini.environ["PATH"] = f"{ServiceManagers(tmp_path / 'managers', works=False).folder}:{mini.environ['PATH']}"
        mini.without_sshd()
        mini.command.parent.mkdir(parents=True)
        mini.command.write_text(f'#!/bin/sh\nPYTHONPATH={ROOT} exec {sys.executable} -m node.cli.entry "$@"\n')
        mini.command.chmod(0o755)
        for home in (mini.home, laptop.user):
            (home / ".claude").mkdir(exist_ok=True)
        for name in (*AGENT_MARKS, "CLAUDE_CONFIG_DIR"):
            laptop.environ.pop(name, None)
        laptop.up()
        is_script = answer == "--yes"
        with open_window(laptop, laptop.words("invite", "--ssh", "mini", *["--yes"] * is_script), (80, 80)) as window:
            for line in {"c": "ycyyynnnyn", "--yes": ""}[answer]:
                window.keys(line, "Enter")
            until("it has ended", lambda: "exit=" in window.text(), 300)
            window.ends(0)
        there, here = (
            call(home, "trust.show")["machines"][0]
            for home in (find_home(None, mini.environ), find_home(str(laptop.home), {}))
        )
        every, none = ["yes", "yes", "yes", "ask"], ["ask", "ask", "no", "ask"]
        assert [[one[right] for right in ("runs", "terminals", "sessions", "updates")] for one in (there, here)] == {
            "c": [every, none],
            "--yes": [none, none],
        }[answer]
        for home in (mini.home, laptop.user):
            assert (home / ".claude/skills/hivemesh").exists() != is_script


def test_the_chosen_home_holds_for_later_commands_there(tmp_path: Path) -> None:
    with (
        open_network(tmp_path) as network,
        closing(SshHost(laptop := network.node("laptop"), tmp_path / "ssh")) as mini,
    ):
        mini.without_sshd()
        mini.command.parent.mkdir(parents=True)
        mini.command.write_text(f'#!/bin/sh\nPYTHONPATH={ROOT} exec {sys.executable} -m node.cli.entry "$@"\n')
        mini.command.chmod(0o755)
        (local := tmp_path / "a disk").mkdir(mode=0o700)
        find_home(None, mini.environ).config_file.rename(local / "config.toml")
        laptop.up().run("invite", "--ssh-home", str(local), code=2)
        assert "Not a directory" in laptop.run("invite", "--ssh", "mini", "--ssh-home", f"{mini.command}/a", code=1).err
        added = laptop.ask("invite", "--ssh", "mini", "--ssh-home", str(local))
        assert json.loads(mini.run("--json", "status").stdout)["node"]["id"] == added["node"]
        assert ((local / "mesh.db").exists(), list(mini.home.rglob("mesh.db"))) == (True, [])


def test_ctrl_c_leaves_no_invite_and_no_half_installation(laptop: Node, mini: SshHost) -> None:
    begun = mini.folder / "begun"
    mini.program(
        "python3",
        mini.python.replace('"-m venv "*)', f'"-m venv "*) touch {begun}; while [ -e {begun} ]; do sleep 0.05; done;'),
    )
    command = laptop.begin("invite", "--ssh", "mini")
    until("it installs", begun.exists)
    assert len(laptop.ask("invite", "list")) == 1
    interrupt(command)
    try:
        ended = laptop.finish(command, code=130)
    finally:
        begun.unlink()
    assert "the same command continues" in ended.err
    assert laptop.ask("invite", "list") == []
    until("the rest is deleted", lambda: not list((mini.home / ".local/lib").iterdir()))
    assert not mini.command.exists()


STATUS = {"node": {"id": "other", "version": "9.0.0"}, "mesh": {"id": "foreign", "members": 3}}
HIVEMESH = f"""#!/bin/sh
case "$*" in
  --version) echo hivemesh 9.0.0 ;;
  *status) echo '{json.dumps(STATUS)}' ;;
esac
"""
PIP = """#!/bin/sh
case "$*" in "-m venv "*) mkdir -p "$3/bin"; cp "$0" "$3/bin/python" ;; *"pip install"*) echo "{error}"; exit 1 ;; esac
"""
FAILURES = {
    "no connection": ("ssh", "echo 'Connection refused' >&2; exit 255\n", 4, "ssh mini"),
    "no shell": ("ssh", "echo 'This account is for git only.'\n", 1, "does not run shell commands"),
    "old Python": (
        "python3",
        '#!/bin/sh\ncase "$*" in *platform*) echo 3.9.2 ;; *) exit 1 ;; esac\n',
        1,
        "has Python 3.9.2; hivemesh needs 3.11",
    ),
    "no venv": ("python3", '#!/bin/sh\ncase "$*" in *ensurepip*) exit 1 ;; esac\n', 1, "apt install python3-venv"),
    "full disk": ("python3", PIP.format(error="[Errno 28] No space left on device"), 1, "the disk of mini is full"),
    "no network": (
        "python3",
        PIP.format(error="ERROR: No matching distribution found for trio"),
        1,
        "cannot download the packages",
    ),
    "another mesh": ("hivemesh", HIVEMESH, 5, "in another mesh, with 2 other machines"),
}
"""Each with the program that causes it, its exit code, and a part of the message."""


def test_every_failure_says_how_to_fix_it_and_leaves_no_invite(laptop: Node, mini: SshHost) -> None:
    for name, (program, text, code, message) in FAILURES.items():
        if program == "ssh":
            mini.client_program(text)
        else:
            mini.without_sshd()
            mini.program(program, text)
        ran = laptop.run("invite", "--ssh", "mini", code=code)
        assert message in ran.err, name
        assert ran.out == ""
        assert not mini.command.exists()
    assert laptop.ask("invite", "list") == []


@pytest.mark.parametrize(
    "words",
    [("--ssh=-oProxyCommand=id",), ("--ssh", ""), ("--ssh", "mini", "--code"), ("--ssh", "mini", "--expires", "1h")],
)
def test_what_does_not_fit_is_refused_before_anything_happens(tmp_path: Path, words: tuple[str, ...]) -> None:
    with open_network(tmp_path) as network:
        assert network.node("laptop").ask("invite", *words, code=2)["error"]["kind"] == "usage"


def test_a_relay_is_found_on_the_path_of_its_login_shell_and_told_to_start_at_boot(tmp_path: Path) -> None:
    with (
        open_network(tmp_path) as network,
        closing(SshHost(laptop := network.node("laptop"), tmp_path / "ssh")) as mini,
    ):
        mini.environ["PATH"] = f"{ServiceManagers(tmp_path / 'managers', works=False).folder}:{mini.environ['PATH']}"
        mini.environ["SHELL"] = "/bin/sh"
        mini.write()
        mini.command = mini.home / "tools/hivemesh"
        mini.command.parent.mkdir()
        mini.command.write_text(f'#!/bin/sh\nPYTHONPATH={ROOT} exec {sys.executable} -m node.cli.entry "$@"\n')
        mini.command.chmod(0o755)
        (mini.home / ".profile").write_text("PATH=$HOME/tools:$PATH\n")
        added = laptop.up().ask("invite", "--ssh", "mini:22", "--role", "relay", timeout_s=180)
        assert (added["installed"], added["joined"]) == (False, True)
        assert "this relay does not start at boot" in mini.run("--json", "doctor").stdout
