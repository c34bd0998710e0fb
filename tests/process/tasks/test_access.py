"""Access of a person's task, and of an agent's in the same clone, to the worker: by flags and by the clone's answer."""

from __future__ import annotations

import shutil
import socket
import subprocess
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.process.nodes import Node, Ran, git, open_network, repository, until
from tests.process.windows import open_windows

pytestmark = pytest.mark.skipif(
    not (shutil.which("tmux") and shutil.which("bwrap")), reason="needs tmux and bubblewrap"
)
AGENT = {"CLAUDECODE": "1"}
PROBE = """\
import os, socket, sys
def works(act):
    try:
        act()
    except (OSError, KeyError):
        return False
    return True
tries = dict(
    home=lambda: open({home!r} + "/data.csv"),
    port=lambda: socket.create_connection(("127.0.0.1", {port})),
    other_port=lambda: socket.create_connection(("127.0.0.1", {other_port})),
    socket=lambda: socket.socket(socket.AF_UNIX).connect({home!r} + "/s"),
    variable=lambda: os.environ["SDK_ROOT"],
    env=lambda: open(".env"),
)
print(*(name for name, act in tries.items() if works(act)))
"""
WORKER = {"home", "port", "other_port", "socket", "variable"}


@dataclass
class Scene:
    laptop: Node
    mini: Node
    port: int
    other_port: int

    def clone(self, name: str) -> Path:
        shop = repository(self.laptop, name)
        (shop / "probe.py").write_text(
            PROBE.format(home=str(self.mini.user), port=self.port, other_port=self.other_port)
        )
        (shop / ".gitignore").write_text(".env\n.venv\nout/\n")
        (shop / ".env").write_text(f"DATABASE_URL=postgres://ana:x@localhost:{self.port}/shop\n")
        git(self.laptop, shop, "add", "-A")
        git(self.laptop, shop, "commit", "-qm", "probe")
        return shop

    def run(self, shop: Path, *words: str, code: int = 0, **environ: str) -> Ran:
        return self.laptop.run("run", "mini", *words, cwd=shop, code=code, **environ)

    def reached(self, shop: Path, *options: str, **environ: str) -> set[str]:
        return set(self.run(shop, *options, "--", "/usr/bin/python3", "probe.py", **environ).out.split())

    def typed(self, shop: Path, words: Sequence[str], *answers: tuple[str, bytes], code: int = 0) -> str:
        """Type a run, answer its questions, and return the screen as one line."""
        with open_windows() as windows:
            line = ["env", "-C", str(shop), *self.laptop.words("run", "mini", *words)]
            window = windows.open(line, self.laptop.environ, typed=True)

            def screen() -> str:
                return " ".join(window.screen("-J").split())

            for question, key in answers:
                until(question, lambda question=question: question in screen())
                window.send(key + b"\r")
            window.wait(f"exit={code}")
            return screen()

    def answer(self, shop: Path) -> str:
        """Type a clone's first run, and agree to all that it offers."""
        return self.typed(shop, ("--", "pwd"), ("[Y/n]", b""), ("may hold secrets", b"y"), ("Let tasks reach", b"y"))


@pytest.fixture(scope="module")
def scene(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Scene]:
    with (
        open_network(tmp_path_factory.mktemp("access")) as network,
        socket.create_server(("127.0.0.1", 0)) as database,
        socket.create_server(("127.0.0.1", 0)) as other,
        socket.socket(socket.AF_UNIX) as docker,
    ):
        laptop, mini = network.node("laptop"), network.node("mini")
        docker.bind(str(mini.user / "s"))
        docker.listen()
        mini.settings = '[terminals]\nallow = "mine"\n'
        mini.environ |= {"SHELL": "/bin/bash", "PATH": "/usr/bin:/bin"}
        (mini.user / "data.csv").write_text("rows\n")
        (mini.user / ".bash_profile").write_text(". ~/sdk.sh\n")
        (mini.user / "sdk.sh").write_text("export SDK_ROOT=/opt/one\n")
        network.pair(laptop.up(), mini.up("--runs", "mine"))
        yield Scene(laptop, mini, database.getsockname()[1], other.getsockname()[1])


def test_each_flag_gives_just_what_it_names_and_no_agent_can_give_it(scene: Scene):
    shop = scene.clone("flags")
    assert scene.reached(shop) == set()
    for flags, reached in ((["--reach", str(scene.port)], {"port"}), (["--as-me"], WORKER)):
        assert scene.reached(shop, *flags) == reached
        assert "within an agent's session" in scene.run(shop, *flags, "--", "true", code=125, **AGENT).err
    own_port = scene.mini.ask("status")["listen"][0].rpartition(":")[2]
    assert "HiveMesh's own" in scene.run(shop, "--reach", own_port, "--", "true", code=125).err


def test_as_me_has_the_present_variables_and_the_limits_of_a_login_shell(scene: Scene):
    shop, line = scene.clone("login"), 'echo "$HOME $SDK_ROOT $OPENAI_API_KEY" | tr k K; ulimit -d -f -t'
    for value in ("two", "three"):
        (scene.mini.user / "sdk.sh").write_text(f"export SDK_ROOT=/opt/{value}\n")
        in_place = subprocess.check_output(["bash", "-lc", line], env={**scene.mini.environ, "OPENAI_API_KEY": "sk-12"})
        ran = scene.run(shop, "--as-me", "--env", "OPENAI_API_KEY", "--", "bash", "-c", line, OPENAI_API_KEY="sk-12")
        assert ran.out == in_place.decode()


def test_as_me_shares_neither_workspace_nor_setup_with_other_tasks(scene: Scene):
    shop = scene.clone("apart")
    (shop / ".hivemesh").mkdir()
    (shop / ".hivemesh/setup").write_text('mkdir .venv; echo "${SDK_ROOT:+mine}" >.venv/by\n')
    count = ("--yes", "--", "sh", "-c", "printf x >>.venv/runs; cat .venv/by .venv/runs")
    seen = [scene.run(shop, flag, *count).out for flag in ("--as-me", "--warm", "--as-me", "--warm")]
    assert seen == ["mine\nx", "\nx", "mine\nxx", "\nxx"]


def test_the_answer_holds_for_the_person_alone(scene: Scene):
    shop = scene.clone("answer")
    (shop / "compose.yml").write_text("services:\n  db:\n    image: postgres\n")
    screen = scene.answer(shop)
    assert "5432" not in screen.replace(str(scene.port), ""), ".env names another port for that service"
    assert "Git ignores .env (" in screen
    assert f"port {scene.port}" in screen
    assert str(shop) in screen.split(), "on a terminal, pwd shows the local path"
    hidden = ("--", "cat", str(scene.mini.user / "data.csv"))
    assert "rows" in scene.typed(shop, hidden, ("Rerun this command", b"y"))
    assert "again" not in scene.typed(shop, hidden), "it is offered once"
    assert scene.reached(shop) == {"env", *WORKER}
    assert scene.reached(shop, **AGENT) == {"env"}, "the question has named agents, but only for files"
    assert scene.reached(shop, "--ref", "HEAD") == set()
    assert scene.laptop.ask("task", "list")[0]["workspace"] == "fresh"
    assert scene.reached(shop, "--isolated") == set()
    (shop / "a.txt").write_text("edited\n")
    assert scene.run(shop, "--", "git", "status", "-sb").out.strip() == git(scene.laptop, shop, "status", "-sb").strip()
    (shop / ".env").rename(scene.laptop.user / "key")
    (shop / ".env").symlink_to("../key")
    assert "links are sent only if" in scene.run(shop, "--", "test", "!", "-e", ".env").err


def test_a_project_without_a_pin_asks_for_the_python_of_its_virtual_environment(scene: Scene):
    shop = scene.clone("venv")
    scene.answer(shop)
    (shop / "poetry.lock").touch()
    (shop / "pyproject.toml").write_text("[tool.poetry]\n")
    (shop / ".venv").mkdir()
    (shop / ".venv/pyvenv.cfg").write_text("home = /usr/bin\nversion = 3.2.6\n")
    assert "your virtual environment pins Python 3.2, but" in " ".join(scene.run(shop, "--", "true").err.split())


def test_as_me_starts_a_program_of_the_workers_home(scene: Scene):
    (scene.mini.user / "env").symlink_to("/usr/bin/env")
    assert scene.run(scene.laptop.user, "--as-me", "--", "A=1", "~/env", "printenv", "A").out == "1\n"


def test_a_script_without_input_is_not_asked_on_a_terminal(scene: Scene):
    shop = scene.clone("script")
    words = [
        "sh",
        "-c",
        '"$@" </dev/null',
        "sh",
        "env",
        "-C",
        str(shop),
        *scene.laptop.words("run", "mini", "--", "sh", "-c"),
    ]
    with open_windows() as windows:
        window = windows.open([*words, "false"], scene.laptop.environ)
        window.wait("exit=1")
        assert "not sent: .env" in window.screen()
        assert "--as-me" not in window.screen(), "nothing shows refused access"
        (shop / ".env").unlink()
        for line, has_tip in (("echo AssertionError; false", False), ("touch /usr/x", True), ("touch /usr/y", False)):
            window = windows.open([*words, line], scene.laptop.environ)
            window.wait("exit=1")
            assert ("--as-me" in window.screen()) == has_tip


def test_leading_assignments_work_as_in_a_shell(scene: Scene):
    home = scene.laptop.user
    assert scene.run(home, "--", "NODE_ENV=a b", "TZ=UTC", "printenv", "NODE_ENV", "TZ", **AGENT).out == "a b\nUTC\n"
    assert "LD_PRELOAD cannot be set" in scene.run(home, "--", "LD_PRELOAD=x", "true", code=125).err


def test_an_own_task_may_reserve_terabytes_and_has_a_short_temporary_folder(scene: Scene):
    assert scene.run(scene.laptop.user, "--", "sh", "-c", "ulimit -d; echo $TMPDIR").out == "unlimited\n/tmp\n"


def test_without_the_right_to_a_shell_a_flag_waits_or_is_refused_and_a_stored_port_is_left_out(scene: Scene):
    shop, mini = scene.clone("rights"), scene.mini
    scene.answer(shop)
    try:
        mini.run("config", "set", "terminals.allow", "off")
        assert "right to open a shell" in scene.run(shop, "--as-me", "--", "true", code=125).err
        mini.run("config", "set", "terminals.allow", "ask")
        ran = scene.run(shop, "--", "/usr/bin/python3", "probe.py")
        assert (ran.out, f"cannot reach port {scene.port}" in ran.err) == ("env\n", True)
        task = scene.run(shop, "--as-me", "--detach", "--", "true").out.strip()
        assert "AS YOU" in until("mini asks", lambda: mini.ask("inbox"))[0]["what"]
    finally:
        mini.run("config", "set", "terminals.allow", "mine")
    scene.laptop.run("wait", task)


@pytest.mark.parametrize(
    ("line", "cause", "flags"),
    [
        ("echo port {port}: Connection refused", "port {port} listens", "--reach {port}"),
        ("cat ~/absent ~/data.csv", "~/data.csv exists", "--as-me"),
        ("set -u; (echo $SDK_ROOT)", "SDK_ROOT is set", "--as-me"),
    ],
    ids=["port", "home", "variable"],
)
def test_a_failure_names_what_the_sandbox_hides_and_its_flag(scene: Scene, line: str, cause: str, flags: str):
    script = f"{line.format(port=scene.port)}; exit 1"
    last = scene.run(scene.laptop.user, "--", "bash", "-c", script, code=1).err.splitlines()[-1]
    assert cause.format(port=scene.port) in last
    assert f"add {flags.format(port=scene.port)}" in last


def test_neither_an_agent_nor_isolated_code_learns_what_the_sandbox_hides(scene: Scene):
    shop = scene.clone("hidden")
    scene.laptop.run("task", "files", "--ignored", "no", cwd=shop)
    for options, environ in (((), AGENT), (("--isolated",), {})):
        ran = scene.run(shop, *options, "--", "sh", "-c", "cat ~/data.csv", code=1, **environ)
        assert ran.err.endswith("with exit code 1\n")
