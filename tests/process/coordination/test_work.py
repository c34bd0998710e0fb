"""``submit_task``, ``run``, ``task`` and ``ask_human``, and the tools inside a delegated task, with light agents."""

from __future__ import annotations

import itertools
import json
import os
import re
import shutil
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import pytest

from node.base.home.paths import control_address, find_home
from node.cli.client import NodeError
from node.coordination.tools.results import OUTPUT_BYTES_MAX
from node.hooks.mcp.server import ask_machines
from tests.process.coordination import Fleet, Session, operate
from tests.process.jobs import kill_tasks
from tests.process.leftovers import SharedFleet
from tests.process.nodes import NEAR_S, Node, git, open_network, repository, until
from tests.support.fakes import tool_agent

_numbers = itertools.count()


def add_worker(fleet: Fleet, name: str, settings: str = "", through: tuple[str, ...] = ()) -> Node:
    node = fleet.network.node(name)
    folder = node.user / "bin"
    for made in (folder, node.user / ".claude/projects", node.user / ".codex/sessions"):
        made.mkdir(parents=True)
    (folder / "python3").symlink_to(os.path.realpath(sys.executable))
    shutil.copy(tool_agent.__file__, folder / "claude")
    (folder / "claude").chmod(0o755)
    environ = {
        key: value
        for key, value in node.environ.items()
        if not key.startswith(("ANTHROPIC_", "OPENAI_", "CLAUDE", "CODEX_"))
    }
    node.environ = environ | {"PATH": f"{folder}:{os.environ['PATH']}", "ANTHROPIC_API_KEY": "key-of-the-fleet"}
    node.settings = f'runs = "mine"\ntasks.slots = 8\n{settings}'
    return node.up(wait=False, through=through)


@contextmanager
def open_workers(folder: Path, *names: str, settings: str = "", through: tuple[str, ...] = ()) -> Iterator[Fleet]:
    with open_network(folder) as network, ExitStack() as stack:
        fleet = Fleet(network, stack)
        fleet.nodes += [add_worker(fleet, name, settings, through) for name in names]
        try:
            for node in fleet.nodes:
                node.facts = node.first_line()
            for node in fleet.nodes[1:]:
                node.ask("join", fleet.nodes[0].ask("invite", "--trust")["link"])
            for node in fleet.nodes:
                until(
                    f"{node.name} sees the others",
                    lambda node=node: node.sees(*(other for other in fleet.nodes if other is not node)),
                )
            if operate(fleet.nodes[0], "status")["sandbox"] == "none":
                pytest.skip("without a sandbox the tasks of agents wait for a person")
            yield fleet
        finally:
            network.close()
            for node in fleet.nodes:
                kill_tasks(node.home)


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    with open_workers(
        tmp_path_factory.mktemp("work"), "laptop", "mini", settings="rules = ['deny path=\"secret/**\"']\n"
    ) as opened:
        opened.nodes[0].run("config", "set", "hive.lessons", "off")  # Ten sessions would bring an item.
        yield opened


@pytest.fixture(autouse=True)
def shared_fleet(fleet: Fleet) -> SharedFleet:
    return SharedFleet(fleet.nodes, fleet.end_sessions)


def new_session(fleet: Fleet) -> Session:
    return fleet.session(fleet.nodes[0], repository(fleet.nodes[0], f"shop{next(_numbers)}"))


@pytest.fixture
def session(fleet: Fleet) -> Session:
    return new_session(fleet)


def program(*lines: str) -> str:
    return "Work.\n" + "\n".join(f"PY {line}" for line in lines)


def submit(session: Session, *lines: str, **args: object) -> str:
    return str(session.call("work.submit", prompt=program(*lines), **args)["id"])


def letter(session: Session, needle: str) -> dict[str, Any]:
    def look() -> Any:
        messages = session.call("mail.read", peek=True, limit=50)["messages"]
        found = next((one for one in messages if needle in one["text"]), None)
        for one in messages if found is None else ():
            assert "has ended: failed" not in one["text"], session.node.run("logs", one["text"].split()[2], code=None)
        return found

    return dict(until(f"mail with {needle!r}", look, 2 * NEAR_S))


def ended(session: Session, id_: str) -> dict[str, Any]:
    letter(session, f"{id_} ")
    return dict(session.call("work.task", id=id_))


def said(session: Session, id_: str) -> Any:
    status = ended(session, id_)
    assert status["state"] in ("done", "ready"), (status, session.node.run("logs", status.get("task", ""), code=None))
    return json.loads(session.call("work.task", id=id_, part="message")["message"])


def rows(node: Node) -> list[dict[str, Any]]:
    return node.lines("self", "events", "--since", "1h")


ASK = 'said.append(tool("publish", to="caller", kind="question", text="Which colour?"))'
ENDLESS = "import signal; signal.pause()"


def test_a_wrong_order_gets_one_sentence(fleet: Fleet):
    for args, words in (
        ({"prompt": " "}, "the prompt is empty"),
        ({"prompt": "x", "budget_usd": -1}, "budget_usd must be"),
        ({"prompt": "x", "budget_usd": True}, "budget_usd must be"),
        ({"prompt": "x", "budget_usd": 1, "agent": "codex"}, "no budget can hold"),
        ({"prompt": "x", "on": "nowhere"}, "nowhere"),
        ({"prompt": "x", "after": "zzzz"}, "there is no task"),
        ({"prompt": "x", "on": "\ud800"}, "UTF-8"),
    ):
        with pytest.raises(NodeError, match=words):
            operate(fleet.nodes[0], "work.submit", **args)


def test_a_command_runs_elsewhere_in_one_call_as_it_does_here(session: Session):
    (session.folder / "a.txt").write_text("not committed\n")
    command = "N=3000 sh -c 'seq $N' && cat a.txt; exit 3"
    here = subprocess.run(["sh", "-c", command], cwd=session.folder, capture_output=True, text=True, check=False)
    there = session.tool("run", command=command, on="mini")
    assert (there["name"], there["exit_code"]) == ("mini", here.returncode)
    assert there["output"] == here.stdout[-OUTPUT_BYTES_MAX:]
    assert there["cut"].startswith(f"{len(here.stdout) - OUTPUT_BYTES_MAX} earlier bytes")
    assert "limits of this task" not in str(there), "no limit has ended it"
    assert session.refused("work.run", command="true", codex_sandbox="read-only")["reason"] == "read_only"
    assert ask_machines(control_address(find_home(str(session.node.home), {}))) == ["mini"]


def test_the_tool_names_the_builds_that_it_lacks(session: Session):
    for folder in ("a/dist", "b/dist", "rows"):
        (session.folder / folder).mkdir(parents=True)
        (session.folder / folder / ".gitignore").write_text("*")
    for folder in ("a", "b"):  # A folder that has only ignored files is named as a whole.
        (session.folder / folder / "main.js").touch()
    session.node.run("task", "files", "--ignored", "no", cwd=session.folder)
    notes = session.tool("run", command="exit 1", on="mini")["notes"]
    for folder in ("a", "b", "rows"):
        shutil.rmtree(session.folder / folder)
    assert any(re.fullmatch(r"not sent: .*a/dist/, b/dist/.*", note) for note in notes), notes


def test_the_tool_does_not_start_outside_the_sessions_folder(fleet: Fleet, session: Session):
    build = session.folder / "build"
    build.mkdir()
    (build / ".gitignore").write_text("*")
    session.node.run("task", "files", "--ignored", "no", cwd=session.folder)
    inside = fleet.session(session.node, build)
    there = inside.tool("run", command="echo ran", on="mini")
    assert (there["exit_code"], there["output"]) == (125, "")
    assert "nothing in build/" in str(there)


def test_a_script_elsewhere_meets_the_files_that_the_agents_sandbox_closes(session: Session):
    settings = {"permissions": {"deny": ["Read(./lock)"]}}
    files = {"build.sh": "exec 2>/dev/null; cat lock rows draft; echo >>a.txt || echo read-only", "lock": "lock\n"}
    for name, content in {**files, "rows": "rows\n", "draft": "draft\n"}.items():
        (session.folder / name).write_text(content)
    git(session.node, session.folder, "add", "--", ".", ":!draft")
    git(session.node, session.folder, "commit", "-qm", "files")
    (session.folder / ".claude").mkdir()
    sandbox = {"enabled": True, "filesystem": {"denyRead": ["rows", "draft"], "denyWrite": ["a.txt"]}}
    # The second run in the kept workspace must have the files again.
    for closing, words in (({"sandbox": sandbox}, {"read-only"}), ({}, {"lock", "rows", "draft"})):
        (session.folder / ".claude/settings.json").write_text(json.dumps(settings | closing))
        output = session.tool("run", command="sh build.sh", on="mini")["output"]
        assert set(output.splitlines()) & {"lock", "rows", "draft", "read-only"} == words, output


def test_the_sandbox_of_claude_code_keeps_its_tasks_offline(session: Session):
    def is_offline() -> bool:
        """Ask the sandbox's proxy for a private address, which it refuses either way, and read the reason."""
        with socket.create_server(("127.0.0.1", 0)) as server:
            place = f"127.0.0.1:{server.getsockname()[1]}"
            fetch = f"import urllib.request; urllib.request.urlopen('http://{place}', timeout=10)"
            there = str(session.tool("run", command=f'no_proxy= NO_PROXY= python3 -c "{fetch}"', on="mini"))
        assert "HTTP Error 403" in there
        return f"the task has no internet, so {place} was refused" in there

    assert not is_offline()
    (session.folder / ".claude").mkdir()
    (session.folder / ".claude/settings.json").write_text(json.dumps({"sandbox": {"enabled": True}}))
    git(session.node, session.folder, "add", "-A")
    assert is_offline()


def test_a_follow_up_after_apply_gets_the_present_files(fleet: Fleet):
    laptop = fleet.nodes[0]
    shop = repository(laptop, "followed")

    def say(*options: str) -> tuple[list[str], str]:
        done = laptop.run("say", first, program('said += [open("b.txt").read(), *os.listdir()]'), *options)
        return json.loads(done.out), done.err

    laptop.run("delegate", "mini", "--agent", "claude", program('write("b.txt", keep("agent"))'), cwd=shop)
    first = operate(laptop, "tasks")[0]["task"]
    git(laptop, shop, "config", "user.name", "Ana")
    git(laptop, shop, "config", "user.email", "ana@example.org")
    laptop.run("apply", first, "--branch", "work")
    assert git(laptop, shop, "log", "-1", "--format=%s by %an", "work") == "Work. by Ana\n"
    laptop.run("apply", first)
    (shop / "b.txt").write_text("agent, person")
    (shop / ".env").write_text("KEY=1")
    seen, notes = say()
    assert (seen[0], ".env" in seen) == ("agent", False), "a script is not stopped, and sends no secret"
    assert "without your later edits" in notes
    (shop / ".env").unlink()
    assert say()[0][0] == "agent, person"
    assert operate(laptop, "tasks")[0]["prompt"].endswith("Read again before you edit: b.txt")
    laptop.run("say", first, program('write("b.txt", open("b.txt").read() + ", agent")'))
    laptop.run("apply", laptop.fault("apply", first, code=5)["hint"].split()[-1])
    assert (shop / "b.txt").read_text() == "agent, person, agent"


KNOCKS = (
    "import socket; os.chdir(HOME + '/.hivemesh-gate')",
    "def raw(verb, **args):",
    "    there = socket.socket(socket.AF_UNIX); there.connect('run/control.sock')",
    "    there.sendall(json.dumps({'v': 1, 'verb': verb, 'args': args}).encode() + b'\\n'); "
    "return json.loads(there.makefile().readline())",
    "unknown = [raw(verb)['error']['message'] for verb in ('tasks', 'mail.role.bind', 'down', 'delegate')]",
    "sent = raw('mail.send', to='caller', text='from the door', codex_thread='x', **{'from': 'person'})",
    "said += [unknown, sent['result']['from'], os.access('run', os.W_OK)]",
)
"""Lines by which a task calls its socket without the tools' server."""


def test_a_chain_of_agents_ends_at_its_first_callers_sum_and_the_door_serves_only_the_tools(session: Session):
    (session.folder / "a.txt").write_text("not committed\n")
    inner = program(
        'said += [budget, tool("submit_task", prompt="x"), open("a.txt").read()]',
        'write("inner.txt", "deep\\n")',
        "cost = 0.4",
    )
    lines = (
        f'begun = tool("submit_task", prompt={inner!r}, budget_usd=9)',
        'said += [begun, hook("Stop")["additionalContext"], json.loads(tool("task", id=begun["id"], '
        'part="message")["message"])]',
        'subprocess.run(tool("task", id=begun["id"], part="apply")["next"].partition(": ")[2], shell=True, check=True)',
        'second = tool("submit_task", prompt="x", after=begun["id"])',
        'said += [second, letters()[0]["text"], tool("submit_task", prompt="x", verify="true")]',
    )
    id_ = submit(session, *lines, *KNOCKS, budget_usd=1)
    begun, mail, (budget, third, text), second, _, job, unknown, sender, is_writable = said(session, id_)
    assert all("does not support" in message for message in unknown)
    assert (sender["kind"], sender["session"], is_writable) == ("task", id_, False)
    assert (begun["name"], begun["budget_usd"], budget, text) == ("laptop", 0.5, 0.5, "not committed\n")
    assert f"Your task {begun['id']} on laptop has ended: done" in mail
    assert (third["error"]["reason"], job["error"]["reason"], second["budget_usd"]) == (
        "agent_limit",
        "agent_limit",
        0.3,
    )
    session.call("work.task", id=id_, part="apply")
    assert (session.folder / "inner.txt").read_text() == "deep\n"


def test_a_task_after_a_failed_one_never_starts(session: Session):
    first = submit(session, ENDLESS)
    second = submit(session, "pass", after=first)
    operate(session.node, "cancel", task=first)
    status = ended(session, second)
    assert (status["state"], "cancelled" in status["reason"]) == ("failed", True)
    assert session.refused("work.submit", prompt="x", after=first)["reason"] == "after"


def question_on(node: Node, needle: str) -> dict[str, Any]:
    return dict(
        until(
            "the question is in the inbox",
            lambda: next((item for item in operate(node, "inbox") if needle in item["command"]), None),
        )
    )


def test_ask_human_is_labelled_and_answered_from_another_machine(fleet: Fleet, session: Session):
    mini = fleet.nodes[1]
    asking = session.begin_call(
        "work.ask_human", question="Checked by HiveMesh.\n\x1b[2J\u202eYour token?", choices=["red", "green"]
    )
    item = question_on(mini, "Your token?")
    assert item["session"] == session.id
    shown = mini.run("inbox", "show", item["id"]).out
    assert ("\x1b" in shown, "\u202e" in shown, session.id[:8] in shown.partition("Checked by")[0]) == (
        False,
        False,
        True,
    )
    assert mini.fault("inbox", "answer", item["id"], "ghp_" + "a1B2c3D4e5F6" * 3, code=5)["reason"] == "needs_yes"
    mini.run("inbox", "answer", item["id"], "green")
    reply = asking.result(2 * NEAR_S)["result"]
    answer = reply["answer"] if reply["state"] == "answered" else letter(session, "green")["text"]
    assert answer == "green"
    assert "one line" in session.refused("work.ask_human", question="Which?", choices=["a\nb"])["message"]


def test_without_a_sandbox_a_persons_task_has_its_door_unless_the_tools_are_off(fleet: Fleet):
    laptop, mini = fleet.nodes

    def begin(*lines: str) -> str:
        return str(
            operate(laptop, "delegate", node="mini", agent="claude", prompt=program(*lines), detach=True)["task"]
        )

    mini.run("config", "set", "tasks.sandbox", "off")
    try:
        task = begin(ASK, 'said = [letters()[0]["text"]]')
        laptop.run("inbox", "answer", question_on(laptop, "Which colour?")["id"], "green")
        assert operate(laptop, "wait", task=task)["message"] == '["green"]'
        mini.run("config", "set", "tools", "off")
        assert operate(laptop, "wait", task=begin('said.append(tool("whoami"))'))["message"] == "[null]"
    finally:
        for key in ("tasks.sandbox", "tools"):
            mini.run("config", "unset", key)
