"""Git at a glance and work trees, with two whole nodes, real git and real terminals."""

from __future__ import annotations

import json
import queue
import subprocess
import sys
import threading
import time
import uuid
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from tests.effort import soak_only
from tests.process.lessons import hook
from tests.process.nodes import NEAR_S, Node, git, repository, until
from tests.process.terminals import ask, open_terminal_network, picture
from tests.support.fakes.agents import Agents, needs, open_agents
from tests.support.fakes.checkouts import User, write
from tests.support.fakes.ref_stores import store_of, stored_refs
from tests.support.fakes.transcripts import Claude, process_note, start_of

pytestmark = needs("tmux")
Row = dict[str, Any]
NUMBERS = ("branch", "ahead", "behind", "changed", "untracked", "conflicts")


@pytest.fixture(scope="module")
def machines(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[Node]]:
    with open_terminal_network(tmp_path_factory.mktemp("git")) as network:
        desk, laptop = network.node("desk"), network.node("laptop")
        desk.settings += "[git]\npoll_s = 3600\n"
        for node in (desk, laptop):
            node.up(wait=False)
        for node in (desk, laptop):
            node.facts = node.first_line()
        network.pair(desk, laptop)
        yield [desk, laptop]


def state_in(rows: list[Row], **wanted: object) -> tuple[object, ...] | None:
    found = next((row["git"] for row in rows if wanted.items() <= row.items()), None)
    return found and tuple(found[name] for name in NUMBERS)


def shows(node: Node, state: tuple[object, ...] | None, **wanted: object) -> None:
    until(f"{node.name} shows {state} for {wanted}", lambda: state_in(ask(node, "fleet", all=True), **wanted) == state)


@contextmanager
def watching(node: Node) -> Iterator[Callable[..., None]]:
    """Keep ``fleet --watch`` open, which reads nothing by itself after its start; yields the wait for a state."""
    command = node.begin("--json", "fleet", "--watch", "--all")
    lists: queue.Queue[bytes] = queue.Queue()
    reader = threading.Thread(target=lambda: [lists.put(line) for line in command.stdout or ()])
    reader.start()

    def wait(state: tuple[object, ...], **wanted: object) -> None:
        until(
            f"the watch shows {state}",
            lambda: state_in(json.loads(lists.get(timeout=NEAR_S))["fleet"], **wanted) == state,
        )

    try:
        yield wait
    finally:
        command.kill()
        reader.join()


def session_in(node: Node, folder: Path) -> str:
    session = Claude(str(uuid.uuid4()), str(folder), at_ms=int(time.time() * 1000))
    session.prompt()
    session.write(node.user / ".claude")
    return session.session


def opened(node: Node, folder: Path, name: str, **more: object) -> str:
    return str(ask(node, "terminal.new", cwd=str(folder), agent="shell", name=name, **more)["terminal"])


def test_hooks_commits_and_looks_reach_the_other_machine(machines: list[Node]) -> None:
    desk, laptop = machines
    shop = repository(desk, "f1")
    session = session_in(desk, shop)
    with watching(laptop) as wait:
        wait(("main", None, None, 0, 0, 0), session=session)
        write(shop, {"a.txt": "edited\n", "new": ""})
        hook(desk, shop, "PostToolUse", session_id=session, tool_name="Bash")
        wait(("main", None, None, 1, 1, 0), session=session)
        if sys.platform == "linux":
            git(desk, shop, "checkout", "-q", "--track", "-b", "fix", "main")
            git(desk, shop, "commit", "-qam", "two")
            wait(("fix", 1, 0, 0, 1, 0), session=session)
    git(desk, shop, "checkout", "-q", "--detach")
    shows(laptop, (None, None, None, 0, 1, 0), session=session)
    index = (shop / ".git/index").read_bytes()
    write(shop, {"a.txt": "by hand\n"})
    shows(laptop, (None, None, None, 1, 1, 0), session=session)
    assert (shop / ".git/index").read_bytes() == index
    assert "(detached HEAD): 1 changed, 1 untracked" in laptop.run("session", "show", session).out


def test_the_setting_turns_it_off(machines: list[Node]) -> None:
    desk, laptop = machines
    session = session_in(desk, repository(desk, "off"))
    shows(laptop, ("main", None, None, 0, 0, 0), session=session)
    for value, state in (("false", None), ("true", ("main", None, None, 0, 0, 0))):
        ask(desk, "config.set", key="git.enabled", value=value)
        for node in machines:
            shows(node, state, session=session)


def test_terminals_are_listed_with_git_and_found_by_name(machines: list[Node]) -> None:
    desk, laptop = machines
    shop = repository(desk, "a4")
    write(shop, {"new": ""})
    terminal = opened(desk, shop, "logs")
    shows(laptop, ("main", None, None, 0, 1, 0), terminal=terminal, session=None)
    assert "[terminal logs] [git: 1 untracked]" in laptop.run("fleet", "--project", "a4").out
    assert "  └ open       logs  shell  [main ?1]" in laptop.run("fleet", "--tree", "--project", "a4").out
    assert ask(laptop, "session.show", session="desk:logs")["state"]["terminal"] == terminal
    for node in machines:
        assert "no agent runs in the terminal logs" in node.fault("say", "logs", "hello", code=2)["message"]
    ask(desk, "terminal.remove", terminal=terminal)


def test_a_look_at_the_fleet_runs_nothing_of_a_repository(machines: list[Node]) -> None:
    desk, laptop = machines
    user = User(desk.user)
    shop = user.repository("hostile", files={".gitattributes": "* filter=x\n"})
    user.repository("hostile/nested")
    for git_dir in (".git", "nested/.git"):
        user.make_hostile(shop / git_dir)
    write(shop, {"a.txt": "eno\n"})
    shows(laptop, ("main", None, None, 1, 1, 0), session=session_in(desk, shop))
    assert not user.canary.exists()


@pytest.mark.skipif(sys.platform != "linux", reason="counts the watches of inotify")
@pytest.mark.parametrize("files", [300, *soak_only(100_000)])
def test_ignored_files_take_no_watch(machines: list[Node], files: int) -> None:
    desk = machines[0]
    shop = User(desk.user).repository(f"ignored-{files}", files={".gitignore": "node_modules\n"})
    session = session_in(desk, shop)
    shows(desk, ("main", None, None, 0, 0, 0), session=session)
    write(shop, {**{f"node_modules/{number // 10}/{number}.js": "" for number in range(files)}, "new": ""})
    shows(desk, ("main", None, None, 0, 1, 0), session=session)
    assert desk.process is not None
    watches = subprocess.run(
        ["grep", "-rhs", "^inotify", f"/proc/{desk.process.pid}/fdinfo"], capture_output=True, text=True, check=False
    ).stdout
    folders = [shop, shop / ".git", *shop.glob("node_modules"), *shop.glob("node_modules/*")]
    assert [folder for folder in folders if f" ino:{folder.stat().st_ino:x} " in watches] == [shop / ".git"]


def test_a_work_tree_begins_at_this_head_and_a_taken_branch_is_named(machines: list[Node]) -> None:
    desk = machines[0]
    user = User(desk.user)
    shop = user.repository("f4")
    user.git(shop, "checkout", "-q", "-b", "feature")
    head = user.commit(shop, {"c.txt": ""})
    terminal = desk.ask("terminal", "new", "--agent", "shell", "--worktree", "x", cwd=shop)["terminal"]
    (row,) = (row for row in desk.ask("terminal", "worktrees") if row["project"] == "f4")
    assert (row["branch"], row["terminal"], row["changed"], user.git(Path(row["path"]), "rev-parse", "HEAD")) == (
        "x",
        terminal,
        0,
        head,
    )
    shows(desk, ("x", None, None, 0, 0, 0), terminal=terminal)
    assert row["path"] in desk.fault("terminal", "new", "--worktree", "x", code=5, cwd=shop)["message"]
    ask(desk, "terminal.remove", terminal=terminal, worktree=True)
    assert (Path(row["path"]).exists(), user.git(shop, "rev-parse", "x")) == (False, head)

    user.git(user.home, "clone", "-q", "f4", "f4-clone")
    said = desk.run("terminal", "new", "--agent", "shell", "--worktree", "origin/x", cwd=user.home / "f4-clone").err
    assert "checked out origin/x as the branch x, which tracks it" in said
    shows(desk, ("x", 0, 0, 0, 0, 0), terminal_name="x")
    desk.run("terminal", "remove", "x", "--worktree")


def test_removal_is_refused_with_changes_and_force_keeps_them(machines: list[Node]) -> None:
    desk = machines[0]
    shop = repository(desk, "f6")
    terminal = opened(desk, shop, "f6", worktree="y")
    (path,) = (Path(row["path"]) for row in ask(desk, "terminal.worktrees") if row["project"] == "f6")
    write(path, {"a.txt": "edited\n", "new": "new\n"})
    assert "uncommitted work in 2 files" in desk.fault("terminal", "remove", "f6", "--worktree", code=5)["message"]
    assert [row["status"] for row in ask(desk, "fleet") if row["terminal"] == terminal] == ["unknown"]
    ran = desk.run("terminal", "remove", "f6", "--worktree", "--force")
    (kept,) = stored_refs(desk.home, shop, "refs/hivemesh/kept")
    git(desk, shop, "fetch", "-q", str(store_of(desk.home, shop)), kept)
    assert (
        path.exists(),
        kept in ran.out + ran.err,
        git(desk, shop, "show", "FETCH_HEAD:a.txt", "FETCH_HEAD:new"),
    ) == (False, True, "edited\nnew\n")


def test_work_trees_without_a_terminal_are_listed_and_removed_together(machines: list[Node]) -> None:
    desk = machines[0]
    user = User(desk.user)
    shop = user.repository("f2")
    user.commit(shop, {"c.txt": ""})
    for name in ("merged", "open"):
        ask(desk, "terminal.remove", terminal=opened(desk, shop, f"in-{name}", worktree=name, start="HEAD~"))
    (merged, unmerged) = (Path(row["path"]) for row in ask(desk, "terminal.worktrees") if row["project"] == "f2")
    assert not (merged / "c.txt").exists()
    user.commit(unmerged, {"d.txt": ""})
    listed = desk.run("terminal", "worktrees", "--merged")
    assert (str(merged) in listed.out, str(merged) in listed.err, str(unmerged) in listed.out) == (True, True, False)
    desk.run("terminal", "remove", "merged", "./open", "--worktree", cwd=unmerged.parent)
    assert (merged.exists(), unmerged.exists(), user.git(shop, "branch", "--format=%(refname:short)").split()) == (
        False,
        False,
        ["main", "merged", "open"],
    )


def test_a_colon_in_the_path_of_a_work_tree_names_no_machine(machines: list[Node]) -> None:
    desk = machines[0]
    shop = User(desk.user).repository("with:colon")
    desk.run("terminal", "remove", opened(desk, shop, "first-colon", worktree="first-colon"), "--worktree", cwd=shop)
    ask(desk, "terminal.remove", terminal=opened(desk, shop, "colon", worktree="colon"))
    (path,) = (Path(row["path"]) for row in ask(desk, "terminal.worktrees") if row["branch"] == "colon")
    (desk.user / "my:trees").symlink_to(path.parent)
    desk.run("terminal", "remove", str(desk.user / "my:trees" / path.name), "--worktree")
    assert not path.exists()


def test_a_work_tree_with_a_session_outside_the_terminals_is_not_removed(machines: list[Node]) -> None:
    """Clean-up leaves the folder of a running session."""
    desk = machines[0]
    ask(desk, "terminal.remove", terminal=opened(desk, repository(desk, "used"), "used", worktree="used"))
    (path,) = (Path(row["path"]) for row in ask(desk, "terminal.worktrees") if row["project"] == "used")
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE, cwd=path) as agent:
        note = process_note(agent.pid, session_in(desk, path), start_of(agent.pid), cwd=str(path))
        write(desk.user, {f".claude/sessions/{agent.pid}.json": json.dumps(note)})
        until(
            "the session runs",
            lambda: any(row["in_use"] for row in ask(desk, "terminal.worktrees") if row["project"] == "used"),
        )
        assert "runs in" in desk.fault("terminal", "remove", "used", "--worktree", code=5)["message"]
    ask(desk, "terminal.remove", terminal="used", worktree=True)
    assert not path.exists()


@pytest.fixture(scope="module")
def with_agents(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Node, Node, Agents]]:
    with open_terminal_network(tmp_path_factory.mktemp("git-agents")) as network:
        desk, laptop = network.node("desk"), network.node("laptop")
        desk.settings = '[git]\npoll_s = 3600\n[terminals]\nallow = "mine"\n'
        with open_agents(desk) as agents:
            desk.environ |= {
                key: value for key, value in agents.environ.items() if key.startswith(("ANTHROPIC_", "DISABLE_"))
            }
            network.pair(desk.up(), laptop.up())
            desk.run("init", "--yes")
            agents.trust_hooks()
            yield desk, laptop, agents


def test_the_tree_of_a_terminal_from_another_machine_has_a_state(with_agents: tuple[Node, Node, Agents]) -> None:
    desk, laptop, _ = with_agents
    terminal = laptop.ask("terminal", "new", "desk", "--agent", "shell", cwd=repository(laptop))["terminal"]
    shows(laptop, (None, None, None, 0, 0, 0), terminal=terminal)
    laptop.run("terminal", "type", terminal, "pwd; git checkout -qb inside; echo more >>a.txt", "--enter")
    for node in (desk, laptop):
        shows(node, ("inside", None, None, 1, 0, 0), terminal=terminal)
    print("sandbox:", picture(desk, terminal).rstrip())
