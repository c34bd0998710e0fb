"""Terminals of real nodes in a real tmux: opening, surviving, restarting, ending, and the rights on them."""

from __future__ import annotations

import os
import re
import shlex
import shutil
import signal
import sys
from pathlib import Path

import pytest

from mesh.base.errors import Refused
from node.base.home.paths import find_home
from node.cli.client import NodeError
from node.cli.commands.doctor.machine_checks import check_tmux
from node.tasks.launcher.executor_handle import read_executor_process
from node.terminals.host.server import TmuxServer
from node.terminals.tmux import install_hint
from tests.process.nodes import git, repository, until
from tests.process.terminals import (
    ask,
    enter,
    needs_tmux,
    new,
    open_terminal_network,
    picture,
    power_off,
    row_of,
    tmux,
    wait_for,
)
from tests.support.fakes.ref_stores import store_of

pytestmark = needs_tmux


@pytest.fixture(scope="module")
def fleet(tmp_path_factory):
    with open_terminal_network(tmp_path_factory.mktemp("terminals")) as network:
        laptop, mini = network.node("laptop"), network.node("mini")
        mini.settings = '[tasks]\nsandbox = "off"\n[terminals]\nallow = "mine"\n'
        for node in (laptop, mini):
            node.environ |= {
                "SHELL": "/bin/bash",
                "CLAUDE_CODE_ENTRYPOINT": "cli",
                "TMUX": "/nowhere,1,0",
                "OF_THE_NODE": "kept",
            }
            node.up(wait=False)
        for node in (laptop, mini):
            node.facts = node.first_line()
        network.pair(laptop, mini)
        yield laptop, mini


def said(host, terminal, expression):
    """Have the shell in a terminal expand an expression, and return the result."""
    mark = os.urandom(3).hex()
    enter(host, terminal, f'echo "{mark}<"{expression}">"')
    return until(
        "the shell answers", lambda: re.search(f"{mark}<(.*)>", picture(host, terminal).replace(f'{mark}<"', ""))
    )[1]


def is_running(pid):
    try:
        with open(f"/proc/{pid}/stat") as file:
            return file.read().rpartition(") ")[2][0] != "Z"
    except OSError:
        return False


def executor_of(host, terminal):
    return read_executor_process(next(host.home.glob(f"tasks/{terminal[:8]}*")))[0]


def test_a_new_terminal_is_the_users_login_shell_in_the_current_folder(fleet):
    laptop, _ = fleet
    (laptop.user / ".bash_profile").write_text("export OF_THE_PROFILE=read\n")
    folder = laptop.user / "a #{pane_id} 'b;"
    folder.mkdir()
    opened = laptop.ask("terminal", "new", "--agent", "shell", "--name", "api", cwd=folder)
    assert opened == {"terminal": opened["terminal"], "node": laptop.id, "name": "laptop", "title": "api"}
    terminal = opened["terminal"]
    assert said(laptop, terminal, '"$PWD"') == str(folder)
    assert said(laptop, terminal, "$OF_THE_PROFILE,$OF_THE_NODE,$HIVEMESH_TERMINAL") == f"read,kept,{terminal}"
    assert said(laptop, terminal, "$CLAUDE_CODE_ENTRYPOINT$TMUX$HIVEMESH_TASK") == ""
    enter(laptop, terminal, "sh -c 'echo sleeps$((1+1)); exec sleep 1000'")
    wait_for(laptop, terminal, "sleeps2")
    tmux(laptop, "send-keys", "-t", f"={terminal}:", "C-z")
    wait_for(laptop, terminal, "Stopped")
    assert (
        laptop.fault("terminal", "new", "--name", "API", code=2)["message"] == "laptop has a terminal named API already"
    )
    assert ask(laptop, "tasks") == []
    assert [(task["kind"], task["title"], task["state"]) for task in ask(laptop, "tasks", terminals=True)] == [
        ("terminal", "api", "running")
    ]
    ask(laptop, "terminal.remove", terminal="api")
    assert row_of(laptop, terminal) == {}


def test_a_terminal_of_another_machine_is_renamed_restarted_ended_and_removed(fleet):
    laptop, mini = fleet
    terminal = new(laptop, "mini")
    assert said(mini, terminal, "$PWD") == str(mini.user)
    first = int(said(mini, terminal, "$$"))
    row = row_of(laptop, terminal)
    assert (row["name"], row["session"], row["agent"], row["terminal_name"], row["attached"]) == (
        "mini",
        None,
        "shell",
        "shell",
        0,
    )
    assert {action["do"]: action["refused"] for action in row["actions"]} == dict.fromkeys(
        ("open", "rename", "restart", "kill", "rm")
    )
    assert laptop.run("terminal", "rename", "mini:shell", "build").out == "renamed to build on mini\n"
    assert laptop.ask("terminal", "restart", "build")["attempt"] == 2
    assert not is_running(first)
    second = int(said(mini, terminal, "$$"))
    assert laptop.ask("terminal", "kill", terminal[:6])["state"] == "cancelled"
    assert not is_running(second)
    assert row_of(laptop, terminal)["status"] == "ended"
    assert [one["state"] for one in laptop.ask("terminal", "remove", "build")] == ["removed"]
    assert laptop.fault("terminal", "kill", "build", code=2)["kind"] == "unknown_terminal"
    events = [event["event"] for event in mini.lines("self", "events") if event.get("terminal") == terminal]
    assert events == [f"terminal.{word}" for word in ("opened", "renamed", "ended", "restarted", "ended", "removed")]


def test_a_terminal_outlives_its_node(fleet):
    laptop, _ = fleet
    terminal = new(laptop)
    shell = said(laptop, terminal, "$$")
    enter(laptop, terminal, "i=0; until [ -e stop ]; do i=$((i+1)); echo n$i; sleep 0.05; done; echo over$((1+1))")
    wait_for(laptop, terminal, "n3\n")
    laptop.kill()
    last = max(map(int, re.findall(r"^n(\d+)", picture(laptop, terminal), re.M)))
    wait_for(laptop, terminal, f"n{last + 2}\n")
    laptop.up()
    (laptop.user / "stop").touch()
    wait_for(laptop, terminal, "over2")
    counted = list(map(int, re.findall(r"^n(\d+)$", picture(laptop, terminal), re.M)))
    assert counted == list(range(1, len(counted) + 1))
    assert said(laptop, terminal, "$$") == shell
    assert laptop.fault("down", "--terminals", code=5)["reason"] == "needs_yes"
    assert row_of(laptop, terminal)["terminal_state"] == "running"
    enter(laptop, terminal, "exit 7")
    until("the end is seen", lambda: row_of(laptop, terminal)["status"] == "ended")
    assert ask(laptop, "task", task=terminal)["exit_code"] == 7
    assert "over2" in picture(laptop, terminal)
    ask(laptop, "terminal.remove", terminal=terminal)
    until("the machines are linked again", lambda: laptop.sees(fleet[1]))


def test_after_a_crash_only_the_terminals_own_processes_are_ended(fleet):
    laptop, _ = fleet
    crashing, other = (ask(laptop, "terminal.new")["terminal"] for _ in range(2))
    left, kept = (int(said(laptop, one, "$(setsid sleep 1000 >/dev/null & echo $!)")) for one in (crashing, other))
    os.kill(executor_of(laptop, crashing), signal.SIGKILL)
    until("it is lost", lambda: row_of(laptop, crashing)["terminal_state"] == "lost")
    until("its process is gone", lambda: not is_running(left))
    assert is_running(kept)
    for one in (crashing, other):
        ask(laptop, "terminal.remove", terminal=one)
    assert not is_running(kept)


def test_a_killed_tmux_loses_its_terminals_and_a_restart_brings_a_new_server(fleet):
    laptop, _ = fleet
    terminal = ask(laptop, "terminal.new")["terminal"]
    shell = said(laptop, terminal, "$$")
    os.kill(int(tmux(laptop, "display", "-p", "#{pid}")), signal.SIGKILL)
    until("it is lost", lambda: row_of(laptop, terminal)["terminal_state"] == "lost")
    ask(laptop, "terminal.restart", terminal=terminal)
    assert said(laptop, terminal, "$$") != shell
    ask(laptop, "terminal.remove", terminal=terminal)


def test_a_tree_goes_along_and_its_changes_are_applied_while_the_terminal_runs(fleet):
    laptop, mini = fleet
    shop = repository(laptop)
    (shop / "a.txt").write_text("one\nmine\n")
    terminal = new(laptop, "mini", "--name", "work", cwd=shop)
    assert said(mini, terminal, "$(tail -1 a.txt; echo first >>a.txt)") == "mine"
    assert "+first" in laptop.run("diff", "work", cwd=shop).out
    laptop.run("apply", "work", "--yes", cwd=shop)
    assert (shop / "a.txt").read_text() == "one\nmine\nfirst\n"
    said(mini, terminal, "$(sed -i s/first/second/ a.txt)")
    laptop.run("apply", "work", "--yes", cwd=shop)
    assert (shop / "a.txt").read_text() == "one\nmine\nsecond\n"
    said(mini, terminal, "$(echo late >b.txt; sed -i s/second/third/ a.txt)")
    assert mini.fault("terminal", "remove", "work", code=5)["reason"] == "uncommitted"
    [removed] = laptop.ask("terminal", "remove", "work")
    git(laptop, shop, "fetch", "-q", *shlex.split(removed["kept"]))
    assert git(laptop, shop, "show", "FETCH_HEAD:b.txt") == "late\n"
    assert not list(mini.home.glob(f"tasks/{terminal[:8]}*/tree"))
    laptop.run("apply", terminal, "--yes", cwd=shop)
    assert (shop / "a.txt").read_text() == "one\nmine\nthird\n"


def test_a_fetched_tree_is_saved_with_a_repository_that_needs_no_cache(fleet):
    laptop, mini = fleet
    shop = repository(laptop, "looked")
    terminal = new(laptop, "mini", "--name", "looked", cwd=shop)
    its = "git -c user.name=a -c user.email=a@b"
    said(mini, terminal, f"$(echo side >b.txt; git add b.txt; {its} commit -qm side; git branch side)")
    said(mini, terminal, f"$(echo stashed >b.txt; {its} stash -q; echo hunter2 >key.txt)")
    [tree] = mini.home.glob(f"tasks/{terminal[:8]}*/tree")
    laptop.run("diff", "looked", cwd=shop)
    git(laptop, store_of(laptop.home, shop), "update-ref", "-d", f"refs/hivemesh/{terminal}")
    [removed] = laptop.ask("terminal", "remove", "looked")
    copy = removed["set_aside"]["id"]
    assert removed["kept"] is None
    assert [row["project"] for row in mini.ask("undo") if row["id"] == copy] == ["looked"]
    deletion = ("self", "disk", "--delete-file", "key.txt", "--yes")
    git(laptop, shop.parent, "init", "-q", "blog")
    assert copy not in laptop.run(*deletion, cwd=shop.with_name("blog")).out
    git(laptop, shop.parent, "init", "-q", "other/looked")
    namesake = shop.parent / "other/looked"
    git(laptop, namesake, "commit", "-qm", "another", "--allow-empty")
    laptop.run("terminal", "remove", new(laptop, "mini", cwd=namesake))
    assert copy not in laptop.run(*deletion, cwd=namesake).out
    assert copy in laptop.run(*deletion, cwd=shop).out
    assert "looked" not in [label.read_text() for label in mini.home.glob("repos/*/*.git/project")]
    [saved] = mini.home.glob(f"undo/*{copy}*/files/tree")
    git(mini, saved, "fsck")
    mini.run("undo", copy)
    assert not (tree / "key.txt").exists()
    for words in (["fsck"], ["checkout", "-q", "side"], ["stash", "pop"]):
        git(mini, tree, *words)
    assert (tree / "b.txt").read_text() == "stashed\n"


def test_terminals_trees_survive_the_restore_of_a_damaged_list_of_tasks_and_a_purge(tmp_path):
    with open_terminal_network(tmp_path) as network:
        laptop, mini = network.node("laptop"), network.node("mini")
        mini.settings = '[tasks]\nsandbox = "off"\n[terminals]\nallow = "mine"\n'
        mini.environ |= {"SHELL": "/bin/bash", "HIVEMESH_PASSPHRASE": "a long passphrase for a test"}
        network.pair(laptop.up(), mini.up())
        shop, files, backup = repository(laptop), {}, str(tmp_path / "mini.backup")
        for name in ("older", "newer"):
            said(mini, terminal := new(laptop, "mini", "--name", name, cwd=shop), f"$(echo {name} >only.txt)")
            [files[name]] = mini.home.glob(f"tasks/{terminal[:8]}*/tree/only.txt")
            if name == "older":
                mini.run("self", "backup", backup)
        mini.run("down", "--terminals", "--yes")
        mini.end(None)
        os.truncate(mini.home / "tasks.db", 5000)
        mini.run("self", "restore", backup, "--yes")
        mini.up()
        warning = until(
            "it is named",
            lambda: next((one for one in ask(mini, "status")["warnings"] if "hivemesh undo" in one), None),
        )
        mini.run("undo", warning.split()[-1])
        assert {name: file.read_text() for name, file in files.items()} == {"older": "older\n", "newer": "newer\n"}
        assert mini.fault("terminal", "remove", "older", code=5)["reason"] == "uncommitted"
        assert str(files["older"].parents[1]) in [
            one["path"] for one in mini.ask("self", "uninstall", "--dry-run")["work"]
        ]
        rescued = Path(mini.ask("self", "uninstall", "--yes")["saved"])
        assert [git(mini, tree, "status", "-s") for tree in rescued.glob("task-*/tree")] == ["?? only.txt\n"] * 2


def test_the_hints_lead_out_of_a_damaged_list_of_tasks_while_a_terminal_runs(tmp_path):
    with open_terminal_network(tmp_path) as network:
        mini = network.node("mini")
        mini.environ |= {"SHELL": "/bin/bash"}
        shell = int(said(mini.up(), new(mini), "$$"))
        assert "given for this run only: " in mini.run("down").err
        mini.end(None)
        mini.run("down", "--terminals", "--yes", code=3)
        assert is_running(shell), "a node that can start takes it up again"
        os.truncate(mini.home / "tasks.db", 5000)
        assert mini.fault("doctor", "--accept-loss", code=5)["hint"].endswith(" down --terminals")
        assert "--yes" in mini.fault("down", "--terminals", code=3)["hint"]
        mini.run("down", "--terminals", "--yes")
        until("the shell has ended", lambda: not is_running(shell))
        mini.run("doctor", "--accept-loss")
        assert ask(mini.up(), "fleet") == []


def test_there_opens_the_other_machines_own_checkout(fleet):
    laptop, mini = fleet
    here = repository(laptop, "store")
    assert laptop.fault("terminal", "new", "mini", "--there", code=5, cwd=here)["reason"] == "no_checkout"
    git(mini, mini.user, "clone", "-q", str(here), "src/store")
    terminal = new(laptop, "mini", "--there", cwd=here)
    assert said(mini, terminal, "$PWD") == str(mini.user / "src/store")
    ask(laptop, "terminal.remove", terminal=terminal)


def test_a_terminal_on_a_machine_that_asks_waits_for_its_yes_and_only_its_opener_may_use_it(fleet):
    laptop, mini = fleet
    own = ask(laptop, "terminal.new")["terminal"]
    row = until("mini lists it", lambda: row_of(mini, own))
    refusal = mini.fault("terminal", "kill", own, code=5)
    assert refusal["reason"] == "not_named"
    assert [action["refused"] for action in row["actions"] if action["do"] == "kill"] == [refusal["message"]]
    asking = mini.begin("--json", "terminal", "new", "laptop", "--name", "asked")
    [item] = until("it is in the inbox", lambda: ask(laptop, "inbox"))
    assert "wants a terminal on laptop" in item["what"]
    assert "WITHOUT A SANDBOX" in item["what"]
    laptop.run("allow", item["id"], "--yes")
    assert '"title":"asked"' in mini.finish(asking).out.replace(" ", "")
    mini.run("terminal", "remove", "asked")
    ask(laptop, "terminal.remove", terminal=own)


@pytest.mark.parametrize(
    "words",
    [("terminal", "new"), ("terminal", "new", "mini"), ("terminal", "restart", "x"), ("terminal", "rename", "x", "y")],
)
def test_an_agent_gets_no_terminal_without_a_sandbox(fleet, words):
    assert fleet[0].fault(*words, code=5, CLAUDECODE="1")["reason"] == "agent_caller"


@pytest.mark.parametrize(
    ("args", "words"),
    [
        ({"name": "a:b"}, "cannot be the name"),
        ({"agent": "shell", "prompt": "hi"}, "is for an agent"),
        ({"dir": "/nowhere"}, "has no folder /nowhere"),
        ({"node": "mini", "dir": "nowhere"}, "mini has no folder"),
        ({"start": "HEAD"}, "--from needs"),
        ({"node": "maxi"}, "maxi"),
        ({"resume": "ab"}, "at least 4 characters"),
    ],
)
def test_a_mistake_opens_nothing(fleet, args, words):
    with pytest.raises(NodeError, match=words) as refused:
        ask(fleet[0], "terminal.new", **args)
    assert refused.value.exit_code == 2
    assert not [row for row in ask(fleet[0], "fleet", all=True) if row["terminal_state"] in ("starting", "failed")]


def test_kill_leaves_nothing_of_a_tree_that_ignores_signals(fleet):
    laptop, _ = fleet
    terminal = ask(laptop, "terminal.new")["terminal"]
    enter(laptop, terminal, """(setsid sh -c 'trap "" HUP TERM; echo deaf$$.; while :; do sleep 1; done' &)""")
    deaf = int(until("it runs", lambda: re.search(r"deaf(\d+)\.", picture(laptop, terminal)))[1])
    assert laptop.ask("terminal", "kill", terminal)["state"] == "cancelled"
    assert not is_running(deaf)


def test_after_a_reboot_terminals_are_listed_and_come_back(tmp_path):
    with open_terminal_network(tmp_path) as network:
        node = network.node("laptop").up()
        (node.user / "work").mkdir()
        lost, ended = (
            ask(node, "terminal.new", name=name, cwd=str(node.user / "work"))["terminal"] for name in ("lost", "ended")
        )
        ask(node, "terminal.kill", terminal=ended)
        node.run("config", "set", "terminals.after_boot", "resume")
        node.kill()
        power_off(node)
        node.up()
        until(
            "it runs again",
            lambda: ask(node, "task", task=lost)["attempt"] == 2 and row_of(node, lost)["terminal_state"] == "running",
        )
        assert (row_of(node, lost)["terminal_name"], row_of(node, ended)["terminal_state"]) == ("lost", "cancelled")
        assert said(node, lost, "$PWD") == str(node.user / "work")
        shell = int(said(node, lost, "$$"))
        node.run("down", "--terminals", "--yes")
        assert not is_running(shell)


def test_purging_names_running_terminals_and_leaves_no_tmux(tmp_path):
    with open_terminal_network(tmp_path) as network:
        node = network.node("laptop").up()
        new(node)
        server = int(tmux(node, "display", "-p", "#{pid}"))
        assert [one["ends"] for one in node.ask("self", "uninstall", "--dry-run")["running"]] == [True]
        node.run("self", "uninstall", "--yes")
        until("the server is gone", lambda: not is_running(server))
        assert not node.home.exists()


def test_without_tmux_doctor_and_new_say_how_to_get_it(tmp_path, monkeypatch):
    monkeypatch.setattr(shutil, "which", lambda *_, **__: None)
    assert check_tmux({}).mend == install_hint()
    with pytest.raises(Refused, match="apt install tmux"):
        TmuxServer(find_home(str(tmp_path), {}), {}).check("mini")


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux can run a program that was deleted")
def test_a_tmux_that_was_replaced_under_its_server_still_serves_its_terminals(tmp_path):
    with open_terminal_network(tmp_path) as network:
        node = network.node("laptop")
        program = Path(shutil.copy(shutil.which("tmux"), node.user))
        node.environ["PATH"] = f"{node.user}:{node.environ['PATH']}"
        first = ask(node.up(), "terminal.new")["terminal"]
        program.unlink()
        program.write_text("#!/bin/sh\necho 'protocol version mismatch (client 9, server 8)' >&2; exit 1\n")
        program.chmod(0o755)
        second = ask(node, "terminal.new")["terminal"]
        assert said(node, second, "$((40+2))") == "42"
        assert ask(node, "terminal.screen", terminal=first)["cols"] == 80


def test_an_id_with_dashes_ends_a_terminal_for_its_user_and_not_for_an_agent(fleet):
    laptop, mini = fleet
    terminal = ask(laptop, "terminal.new", node="mini")["terminal"]
    typed = f"{terminal[:3]}-{terminal[3:8]}"
    assert "terminals that it opened" in mini.fault("terminal", "kill", typed, code=5, CLAUDECODE="1")["message"]
    for verb, words in (
        ("wait", "only mini can wait"),
        ("logs", "has no log"),
        ("diff", "directly in a folder of mini"),
    ):
        with pytest.raises(NodeError, match=words):
            ask(laptop, verb, task=terminal)
    assert ask(laptop, "cancel", task=typed)["state"] == "cancelled"
    ask(laptop, "terminal.remove", terminal=terminal)


def test_work_that_a_program_saves_while_it_is_ended_is_not_removed_with_its_tree(fleet):
    laptop, mini = fleet
    terminal = ask(laptop, "terminal.new", node="mini", cwd=str(repository(laptop, "saved")))["terminal"]
    enter(
        mini,
        terminal,
        """sh -c 'trap "echo late >c.txt; exit" HUP; echo armed$((1+1)); while :; do sleep 0.05; done'""",
    )
    wait_for(mini, terminal, "armed2")
    with pytest.raises(NodeError, match="stored nowhere else"):
        ask(mini, "terminal.remove", terminal=terminal)
    kept = ask(laptop, "terminal.remove", terminal=terminal)["kept"]
    git(laptop, laptop.user / "saved", "fetch", "-q", *shlex.split(kept))
    assert git(laptop, laptop.user / "saved", "show", "FETCH_HEAD:c.txt") == "late\n"


def test_a_first_start_that_fails_leaves_no_work_tree(tmp_path):
    with open_terminal_network(tmp_path) as network:
        node = network.node("laptop")
        broken = node.user / "tmux"
        broken.write_text(f'#!/bin/sh\n[ "$1" = -V ] && exec {shutil.which("tmux")} -V\necho broken >&2; exit 1\n')
        broken.chmod(0o755)
        node.environ["PATH"] = f"{node.user}:{node.environ['PATH']}"
        shop = repository(node.up())
        with pytest.raises(NodeError, match="broken"):
            ask(node, "terminal.new", cwd=str(shop), worktree="fix")
        assert ask(node, "terminal.worktrees") == []
        broken.unlink()
        ask(node, "terminal.new", cwd=str(shop), worktree="fix")


def test_the_node_stops_while_an_order_of_another_machine_waits_for_a_terminals_end(fleet):
    laptop, mini = fleet
    terminal = ask(laptop, "terminal.new", node="mini")["terminal"]
    enter(
        mini,
        terminal,
        """exec sh -c 'trap "echo asked$((1+1))" HUP TERM; echo armed$((1+1)); while :; do sleep 0.05; done'""",
    )
    wait_for(mini, terminal, "armed2")
    waiting = laptop.begin("terminal", "restart", terminal)
    wait_for(mini, terminal, "asked2")
    assert mini.end(signal.SIGTERM) == 0
    waiting.communicate()
    mini.up()
    until("the machines are linked again", lambda: laptop.sees(mini))
    until(
        "it is settled",
        lambda: (
            row_of(mini, terminal).get("terminal_state") != "running"
            or ask(mini, "task", task=terminal)["attempt"] == 2
        ),
    )
    if row_of(mini, terminal):
        ask(mini, "terminal.remove", terminal=terminal)
