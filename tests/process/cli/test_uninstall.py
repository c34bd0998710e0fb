"""``self uninstall`` after real use: ``node.machines.uninstall.inventory``, ``node.machines.uninstall.repositories``,
``node.machines.uninstall.save`` and ``node.machines.uninstall.remove``.
"""

from __future__ import annotations

import os
import re
import signal
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from mesh.records.offline_root import write_words
from mesh.replica.keystore import read_key
from node.base.home.paths import find_home
from node.base.system.process_table import process_table
from node.hooks.protocol import IDLE
from node.machines.uninstall.repositories import find_traces
from node.machines.update.installation import Installation
from node.machines.upkeep.purge import only_copies
from node.undo.loss import Loss
from node.undo.save import set_aside
from tests.fakes.service_managers import ServiceManagers
from tests.fakes.transcripts import Claude
from tests.process import crashing
from tests.process.jobs import job_models, with_agents
from tests.process.nodes import NEAR_S, Network, Node, git, repository, until
from tests.process.preloaded import Forked
from tests.process.prompts import Session
from tests.process.terminals import ask, enter, needs_tmux, new, open_terminal_network

UNINSTALL = ("self", "uninstall", "--yes")


class UsualNode(Node):
    """A machine without ``--home``."""

    def __init__(self, network: Network, name: str) -> None:
        super().__init__(network, name)
        self.home = self.user / ".local/share/hivemesh"
        for folder in (".local/share", ".local/state", ".config", ".claude", ".codex"):
            (self.user / folder).mkdir(parents=True)
        (self.user / ".claude/settings.json").write_text('{"model": "x"}')
        (self.user / ".codex/config.toml").write_text('# mine\nmodel = "x"\n')
        network.nodes.append(self)

    def words(self, *words: str) -> list[str]:
        return [*self.program, *words]

    def prepare_start(self) -> None:
        (self.user / ".config/hivemesh").mkdir(mode=0o700)
        (self.user / ".config/hivemesh/config.toml").write_text(f'name = "{self.name}"\n{self.settings}')


@pytest.fixture
def network(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Network]:
    """Machines whose paths are so long that their sockets lie in a runtime folder."""
    (folder := tmp_path / ("long" * 12)).mkdir()
    monkeypatch.setenv("SHELL", "/bin/sh")
    with open_terminal_network(folder) as network:
        yield network


@pytest.fixture
def runtime() -> Iterator[str]:
    with tempfile.TemporaryDirectory(dir="/tmp") as folder:
        yield folder


def configure(node: Node, runtime: str) -> Node:
    node.environ["XDG_RUNTIME_DIR"] = runtime
    node.settings = (
        'listen = ["127.0.0.1:0"]\ndiscovery = false\nruns = "mine"\napi.listen = "off"\n'
        'tasks.sandbox = "off"\ntasks.carry = [".env"]\nterminals.allow = "mine"\nhive.distil = "off"\n'
    )
    return node


def files(folder: Path) -> dict[str, bytes | None]:
    """Read all below a folder but saved work, transcripts, and git's objects, of which ``git gc`` drops the unused."""
    return {
        str(path.relative_to(folder)): path.read_bytes() if path.is_file() else None
        for path in folder.rglob("*")
        if not any(part in str(path) for part in ("/hivemesh-saved-", "/.claude/projects", "/.git/objects/"))
    }


def processes(node: Node) -> list[list[str]]:
    """List the processes that name a machine's folders, work in them or have a file open there."""
    table, found = process_table(), []
    for pid in table.pids():
        words, cwd = table.command(pid)
        if str(node.user) in " ".join([*words, cwd, table.variable(pid, "HOME"), *table.open_files(pid)]):
            found.append(words)
    return found


def write_there(node: Node, shop: Path, name: str) -> str:
    return str(node.lines("run", "mini", "--", "sh", "-c", f"echo {name} >{name}", cwd=shop)[-1]["task"])


def follow_readme(node: Node, shop: Path, saved: Path) -> str:
    """Run the commands that the README has for tasks and jobs, and return its text."""
    git(node, shop, "gc", "-q", "--prune=now")
    text = (saved / "README.txt").read_text()
    commands = [line for line in text.partition("--reject")[0].splitlines() if line.startswith("    ")]
    subprocess.run(["sh", "-ec", "\n".join(commands)], env=node.environ, cwd=saved, timeout=5 * NEAR_S, check=True)
    return text


@needs_tmux
def test_two_machines_are_as_before_and_their_work_is_saved(network: Network, runtime: str, tmp_path: Path):
    laptop, mini = (configure(UsualNode(network, name), runtime) for name in ("laptop", "mini"))
    managers, shop, old = ServiceManagers(tmp_path / "managers"), repository(laptop), repository(laptop, "old")
    for branch in ("clean", "dirty"):
        git(laptop, shop, "branch", branch)
    with job_models() as models:
        for node in (laptop, mini):
            node.environ = with_agents(node.environ, node.user / "bin", models, ["claude"], real=False)
        laptop.environ["PATH"] = f"{managers.folder}:{laptop.environ['PATH']}"
        before = files(laptop.user), files(mini.user)
        network.pair(laptop.up(), mini.up())
        job = laptop.ask("job", "start", "--single", "--prompt", "WRITE job.txt job", "--detach", cwd=shop)["job"]
        until("the job is ready", lambda: ask(laptop, "job.show", job=job)["state"] == "ready", 180)
    mini.run("init", "--yes", "--answer-from", "laptop")
    task, applied = (write_there(laptop, shop, name) for name in ("result", "applied"))
    laptop.run("apply", applied, cwd=shop)
    set_aside(str(laptop.home / "undo"), Loss([str(shop / "applied")]), what="rm applied", by="claude")
    (shop / "applied").unlink()
    git(laptop, old, "update-ref", "refs/hivemesh/ofataskthathasexpired", "HEAD")
    git(laptop, old, "config", "hivemesh.project", "older")
    laptop.run("lesson", "add", "--deny", "Bash", "make deploy")
    laptop.run("lesson", "export", "--claude", "--yes")

    new(laptop, "--worktree", "clean", cwd=shop)
    (carry := laptop.user / ".config/hivemesh/carry/shop").mkdir(parents=True)
    (carry / ".env").write_text("private\n")
    new(laptop, "--worktree", "dirty", cwd=shop)
    Path(f"{laptop.home}-worktrees/shop/dirty/a.txt").write_text("edited\n")
    enter(mini, new(laptop, "mini", "--name", "api", cwd=shop), "touch typed; sleep 600")
    until("the shell has written", lambda: list(mini.home.glob("tasks/*/tree/typed")))
    session = Claude("0f8fad5b-d9cb-469f-a165-70867728950e", str(shop), at_ms=int(shop.stat().st_mtime * 1000) - 60_000)
    session.prompt()
    session.reply()
    session.write(laptop.user / ".claude")
    until("the session is listed", lambda: session.session in str(ask(laptop, "fleet", all=True)))
    Path(ask(laptop, "move", session=session.session, node="mini")["folder"], "moved").touch()
    server = mini.begin("share", "index", "serve", "--listen", "127.0.0.1:0")
    assert server.stdout.readline().startswith(b"answers at")
    Session(mini, mini.user).hook(IDLE)

    mini.run("run", "laptop", "--detach", "--no-tree", "--", "sleep", "600")
    new(mini, "laptop", "--name", "away")
    assert mini.run("self", "uninstall", "--dry-run").out.count("on another machine") == 2

    root_key = write_words(read_key(laptop.home / "identity/root.key"))
    try:
        laptop.end()
        laptop.run("init", "--yes", "--service")
        until("the service is linked", lambda: laptop.sees(mini))
        listed = laptop.run("self", "uninstall", "--dry-run").out
        assert all(text in listed for text in (f"task {task[:12]}", f"job {job[:12]}", "root key", "terminal api"))
        assert applied[:12] not in listed.partition("not applied")[2].splitlines()[0]
        assert laptop.fault("self", "uninstall", code=5)["reason"] == "needs_yes"
        assert laptop.fault(*UNINSTALL, code=5, CLAUDECODE="1")["reason"] == "agent_caller"
        said = laptop.run(*UNINSTALL, timeout_s=300).out
    finally:
        managers.close()
    [saved] = laptop.user.glob("hivemesh-saved-*")
    assert all(text in said for text in (str(saved), "Restart any agent", "Close any HiveMesh screen"))
    until("mini is alone", lambda: ask(mini, "status")["mesh"]["members"] == 1)
    until("its work there has ended", lambda: "on another machine" not in mini.run(*UNINSTALL, "--dry-run").out)
    mini.kill()
    mini.run(*UNINSTALL, timeout_s=300)

    assert files(laptop.user) == before[0]
    assert files(mini.user) == before[1]
    assert os.listdir(runtime) == []
    until("no process is left", lambda: not processes(laptop) + processes(mini))
    assert f"task {task[:12]} in shop: sh -c 'echo result >result'" in follow_readme(laptop, shop, saved)
    assert [(shop / name).read_text() for name in ("result", "job.txt")] == ["result\n", "job\n"]
    assert "terminal api in shop" in next(mini.user.glob("hivemesh-saved-*/README.txt")).read_text()
    names = ("work-tree-*/files/a.txt", "undo-*/files/applied", "carry/shop/.env", "root-key.txt")
    texts = [path.read_text().strip() for name in names for path in saved.glob(name)]
    assert texts == ["edited", "applied", "private", root_key]
    for tree, name in (("task-*/tree", "typed"), ("moved-*/shop", "moved")):
        [path] = mini.user.glob(f"hivemesh-saved-*/{tree}/{name}")
        assert git(mini, path.parent, "status", "-s") == f"?? {name}\n"


@needs_tmux
def test_saved_work_needs_only_git_and_work_on_other_machines_is_named(network: Network, runtime: str, tmp_path: Path):
    laptop, mini = (configure(network.node(name), runtime) for name in ("laptop", "mini"))
    shop, sent = repository(laptop), "".join(f"{number}\n" for number in range(999))
    (shop / "a.txt").write_text(sent)
    (shop / ".gitignore").write_text("model\n")
    with job_models() as models:
        for node in (laptop, mini):
            node.environ = with_agents(node.environ, node.user / "bin", models, ["claude"], real=False)
        network.pair(laptop.up(), mini.up())
        job = laptop.ask(
            "job", "start", "--single", "--prompt", "WRITE j j", "--on", "mini", "--detach", "--yes", cwd=shop
        )["job"]
        until("the job is ready", lambda: ask(mini, "job.show", job=job)["state"] == "ready", 180)
    laptop.run("run", "mini", "--warm", "--", "sh", "-c", "echo weights >model", cwd=shop)
    argv = ["sh", "-c", "echo result >>a.txt"]
    ask(laptop, "run", node="mini", argv=argv, cwd=str(shop), tree=True)
    enter(mini, new(laptop, "mini", "--name", "api", cwd=shop), "git branch side; touch typed")
    until("the shell has written", lambda: list(mini.home.glob("tasks/*/tree/typed")))
    mini.run("terminal", "remove", "api", "--force")
    enter(mini, new(laptop, "mini", "--name", "live", cwd=shop), "touch open")
    until("the other shell has written", lambda: list(mini.home.glob("tasks/*/tree/open")))
    said = laptop.run(*UNINSTALL, timeout_s=300).out
    elsewhere = said.partition("stays on another machine:")[2]
    assert f"job {job[:12]} on mini" in elsewhere
    assert "output that tasks of shop left on mini" in elsewhere
    mini.run("machine", "leave", "--yes")
    free = ("self", "disk", "--free", "caches", "--yes")
    until("the node has started again", lambda: "freed" in mini.run(*free, code=None).out)
    mini.run(*UNINSTALL, timeout_s=300)
    assert not list(mini.home.glob("repos")) + list(laptop.home.glob("tasks"))

    [saved] = laptop.user.glob("hivemesh-saved-*")
    [bundle] = saved.glob("shop-*.bundle")
    general = (saved / "README.txt").read_text().partition("To get all files of any ref")[2]
    commands = "\n".join(line for line in general.splitlines() if line.startswith("    "))
    [ref] = re.findall(r"refs/rescued/hivemesh/[a-z2-7]{26}", (saved / "README.txt").read_text())
    for word, value in {"FILE.bundle": str(bundle), "NEW_FOLDER": "back", "REF": ref}.items():
        commands = commands.replace(word, value)
    git(laptop, tmp_path, "init", "-q", "empty")
    subprocess.run(["sh", "-ec", commands], env=laptop.environ, cwd=tmp_path / "empty", timeout=5 * NEAR_S, check=True)
    assert (tmp_path / "empty/back/a.txt").read_text() == f"{sent}result\n"
    [typed] = mini.user.glob("hivemesh-saved-*/undo-*/files/tree/typed")
    git(mini, typed.parent, "fsck")
    assert git(mini, typed.parent, "show", "side:a.txt") == sent
    [live] = mini.user.glob("hivemesh-saved-*/task-*/tree/open")
    assert git(mini, live.parent, "show", "HEAD:a.txt") == sent


def test_a_failed_save_changes_nothing_and_a_killed_run_can_be_repeated(network: Network, runtime: str):
    laptop, mini = (configure(network.node(name), runtime).up() for name in ("laptop", "mini"))
    network.pair(mini, laptop)
    shop = repository(laptop)
    git(laptop, shop, "update-ref", "refs/hivemesh/ofanotherhome", "HEAD")
    (shop / "a.txt").write_text("sent\n")
    before = files(shop)
    commits = "for n in 1 2; do echo $n >>a.txt; git -c user.name=a -c user.email=a@b commit -qam $n; done"
    task = laptop.ask("run", "mini", "--", "sh", "-ec", f"{commits}; echo result >result", cwd=shop)["task"]
    until("mini has cleaned up", lambda: not only_copies(find_home(str(mini.home), {})))
    laptop.end()
    git(laptop, shop, "update-ref", f"refs/hivemesh/{task}-applied", "HEAD")  # As an earlier version left it.
    own = {"notes.txt": b"mine", "tasks": None, "tasks/todo.txt": b"mine"}
    for name in ("notes.txt", "tasks/todo.txt"):
        (laptop.home / name).write_bytes(b"mine")
    plan = laptop.ask("self", "uninstall", "--dry-run")
    assert "cannot be saved" in laptop.fault(*UNINSTALL, code=1, HOME=str(laptop.user / "missing"))["message"]
    assert laptop.ask("self", "uninstall", "--dry-run") == plan

    steps = ("repositories:write_bundle", "remove:end_processes", "remove:remove_traces")
    try:
        for step in steps:
            words = [f"node.machines.uninstall.{step}", "after", "1", *laptop.words(*UNINSTALL)[3:]]
            killed = Forked(words, laptop.environ, shop, script=crashing.__file__)
            laptop.finish(killed, UNINSTALL, code=-signal.SIGKILL, timeout_s=5 * NEAR_S)
    finally:
        laptop.run("down", code=None)
    until("mini is alone", lambda: ask(mini, "status")["mesh"]["members"] == 1)
    said = laptop.run(*UNINSTALL, timeout_s=300).out
    assert (files(shop), files(laptop.home)) == (before, own)
    saved = next(laptop.user.glob("hivemesh-saved-*/README.txt")).parent
    assert str(saved) in said
    readme = follow_readme(laptop, shop, saved)
    assert [(shop / name).read_text() for name in ("a.txt", "result")] == ["sent\n1\n2\n", "result\n"]
    assert not any(kind in readme for kind in ("`tree`", "`files`", "`.pack`"))

    assert mini.ask(*UNINSTALL)["saved"] is None
    assert (mini.home.exists(), os.listdir(mini.user)) == (False, [])


def test_a_work_tree_that_was_moved_away_keeps_its_entry(network: Network, tmp_path: Path):
    shop, tree = repository(laptop := network.node("laptop")), tmp_path / "tree"
    git(laptop, shop, "worktree", "add", "-q", "--detach", str(tree))
    assert find_traces(shop / ".git", [tree], bool, with_settings=True).work_trees == [tree]
    tree.rename(tmp_path / "elsewhere")
    assert find_traces(shop / ".git", [tree], bool, with_settings=True) is None


@pytest.mark.parametrize(
    ("mark", "words"),
    [("uv-receipt.toml", "uv tool uninstall"), ("pipx_metadata.json", "pipx"), ("x", "pip uninstall")],
)
def test_the_installer_that_brought_the_package_removes_it(tmp_path: Path, mark: str, words: str):
    (tmp_path / mark).touch()
    assert words in Installation().removal_command(tmp_path)
