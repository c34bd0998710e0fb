"""``submit_task``, ``task``, ``ask_human`` and ``ask_project``, and the tools inside a delegated task, with light
agents.
"""

from __future__ import annotations

import itertools
import json
import os
import re
import shutil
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
from tests.fakes import tool_agent
from tests.features.coordination.test_interrupts import ended as obeyed
from tests.process.constants import with_constants
from tests.process.coordination import Fleet, Session, operate
from tests.process.jobs import kill_tasks
from tests.process.leftovers import SharedFleet
from tests.process.nodes import NEAR_S, Node, git, open_network, repository, until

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


def test_a_session_delegates_is_asked_answers_and_applies(fleet: Fleet, session: Session):
    laptop, mini = fleet.nodes
    lines = (ASK, 'write("colour.txt", letters()[0]["text"])', 'said += [budget, tool("whoami")]')
    begun = session.tool("submit_task", prompt=program(*lines), budget_usd=50)
    assert begun["task"] == begun["id"]
    assert (begun["kind"], begun["name"], begun["budget_usd"]) == ("task", "mini", 2.0)
    question = letter(session, "Which colour?")
    assert (question["from"]["kind"], question["from"]["session"], question["from"]["name"]) == (
        "task",
        begun["id"],
        "mini",
    )
    answer = session.call("mail.send", reply_to=question["message"], text="green")
    _, budget, me = said(session, begun["id"])
    assert (budget, me["session"], me["project"]) == (2.0, begun["id"], session.folder.name)
    assert "+green" in session.call("work.task", id=begun["id"][:8], part="diff")["diff"]
    stranger = new_session(fleet)
    for part in ("status", "message", "diff", "apply"):
        assert stranger.refused("work.task", id=begun["id"], part=part)["reason"] == "agent_caller"
    assert stranger.refused("work.submit", prompt="x", after=begun["id"])["reason"] == "agent_caller"
    assert (
        session.refused("work.task", id=begun["id"], part="apply", codex_sandbox="read-only")["reason"] == "read_only"
    )
    assert session.call("work.task", id=begun["id"], part="apply")["files"] == [{"path": "colour.txt", "change": "A"}]
    assert (session.folder / "colour.txt").read_text() == "green"
    until("the answer counts as shown", lambda: operate(laptop, "mail.show", message=answer["message"])["shown_at"])
    events = [
        row["event"]
        for row in rows(laptop)
        if begun["id"] in json.dumps(row) or row.get("message") == answer["message"]
    ]
    assert {"work.submitted", "task.running", "mail.arrived", "mail.sent", "task.done", "work.applied"} <= set(events)
    assert operate(mini, "task", task=begun["id"])["state"] == "done"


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
    assert any("because an agent started it" in note for note in there["notes"])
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


def test_the_agents_own_denials_hold_for_a_command_elsewhere(fleet: Fleet, session: Session):
    denials = [
        "Read(./keys/**)",
        "Read(*.pe?)",
        "Bash(curl:*)",
        "Bash(make deploy *)",
        "Bash(odd 'quote)",
        "Edit(a.txt)",
    ]
    files = {
        ".claude/settings.json": json.dumps({"permissions": {"deny": denials}}),
        ".codex/rules/own.rules": 'prefix_rule(pattern=["git", ["push", "gc"]], decision="forbidden")',
        "keys/k.txt": "the key",
    }
    for name, content in files.items():
        (session.folder / name).parent.mkdir(parents=True)
        (session.folder / name).write_text(content)
    reading = "cat keys/k.txt", "cd keys && head k*", "cat a/b.pem"
    for command in (*reading, "true; curl x", "make deploy", "odd 'quote'", "echo x > a.txt"):
        assert "your own settings deny" in session.refused("work.run", command=command)["message"], command
    allowed = "echo curl > b.txt; git gc -h 2>&1; cat a.txt b.txt"  # Two streams have no order between them.
    assert session.tool("run", command=allowed)["output"].endswith("curl\n")
    [codex] = fleet.codex(session.node, session.folder)
    assert "git gc" in codex.tool("run", command="git gc --prune")["error"]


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


def test_a_yes_starts_one_call_of_codex_and_a_rules_question_is_not_repeated(fleet: Fleet):
    laptop = fleet.nodes[0]
    [codex] = fleet.codex(laptop, repository(laptop, "asking"))

    def answer(word: str) -> None:
        [item] = until("it asks", lambda: [item for item in operate(laptop, "inbox") if item["mode"] == "pass"])
        laptop.run(word, item["id"])

    for word, key in (("allow", "result"), ("deny", "error")):
        waiting = codex.begin_call("work.run", command="true", on="mini")
        answer(word)
        assert key in waiting.result(NEAR_S)

    given = {"command": "git push --force origin main; echo ran", "on": "mini"}
    call = {"tool_name": "mcp__hivemesh__run", "tool_input": given, "tool_use_id": "call-1"}
    assert "waits in the inbox" in str(codex.hook("PreToolUse", **call))
    answer("allow")
    assert "deny" not in str(codex.hook("PreToolUse", **call))
    assert "ran" in codex.call("work.run", **given)["output"]


def test_the_sandbox_of_claude_code_keeps_its_tasks_offline(session: Session):
    def is_offline() -> bool:
        return "session is offline" in str(session.call("work.run", command="true", on="mini")["notes"])

    assert not is_offline()
    (session.folder / ".claude").mkdir()
    (session.folder / ".claude/settings.json").write_text(json.dumps({"sandbox": {"enabled": True}}))
    git(session.node, session.folder, "add", "-A")
    assert is_offline()


def test_a_worker_that_asks_shows_the_commands_of_an_agents_job(fleet: Fleet, session: Session):
    mini, check = fleet.nodes[1], f"echo {'long ' * 300}end"
    mini.run("config", "set", "runs", "ask")
    try:
        job = submit(session, "pass", verify=check, on="mini")
        [item] = until("it asks", lambda: [item for item in operate(mini, "inbox") if item["kind"] == "task"])
        assert check in item["command"]
        session.node.run("job", "cancel", job)
        session.node.run("job", "discard", job, "--yes")
    finally:
        mini.run("config", "set", "runs", "mine")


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


def test_the_tool_passes_on_no_option_of_a_person(session: Session):
    begun = session.call(
        "work.submit",
        prompt=program("said.append(sorted(os.environ))", 'said.append(open(HOME + "/.claude/settings.json").read())'),
        allow=["Bash"],
        env=["X=1"],
        yes=True,
        timeout="9h",
    )
    variables, settings = said(session, begun["id"])
    assert ("X" in variables, json.loads(settings)["permissions"]["allow"]) == (False, [])
    assert operate(session.node, "task", task=begun["id"])["timeout_s"] == 3600
    (session.folder / ".hivemesh").mkdir()
    (session.folder / ".hivemesh/setup").write_text("#!/bin/sh\n# of this test\n")
    refused = session.refused("work.submit", prompt="x", yes=True, agreed=["setup"])
    assert (refused["reason"], "only your user" in refused["hint"]) == ("setup", True)


def test_the_tasks_of_a_session_stay_within_its_limit(tmp_path: Path):
    settings = 'rules = ["limit usd=0.1 per=session then=stop"]\n'
    with open_workers(tmp_path, "laptop", "mini", settings=settings) as fleet:
        session = new_session(fleet)
        assert session.refused("work.submit", prompt="x", agent="codex")["reason"] == "agent_limit"
        assert [session.call("work.submit", prompt=program(ENDLESS), budget_usd=2)["budget_usd"] for _ in range(4)] == [
            0.05,
            0.02,
            0.01,
            0.01,
        ]
        assert "no money left" in session.refused("work.submit", prompt="x", verify="true")["message"]


def test_a_chain_of_agents_ends_at_its_first_callers_sum(session: Session):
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
    id_ = submit(session, *lines, budget_usd=1)
    begun, mail, (budget, third, text), second, _, job = said(session, id_)
    assert (begun["name"], begun["budget_usd"], budget, text) == ("laptop", 0.5, 0.5, "not committed\n")
    assert f"Your task {begun['id']} on laptop has ended: done" in mail
    assert (third["error"]["reason"], job["error"]["reason"], second["budget_usd"]) == (
        "agent_limit",
        "agent_limit",
        0.3,
    )
    session.call("work.task", id=id_, part="apply")
    assert (session.folder / "inner.txt").read_text() == "deep\n"


def test_apply_by_tool_passes_the_gate_as_an_edit_of_each_file(session: Session):
    id_ = submit(session, 'write("fine.txt", "x")', 'write("secret/key.txt", "x")')
    later = submit(session, 'write(".envrc", "x")')
    for one in (id_, later):
        said(session, one)
    assert session.refused("work.task", id=later, part="apply")["reason"] == "runs_later"
    refused = session.refused("work.task", id=id_, part="apply")
    assert refused["reason"] == "gate"
    assert "your user can apply it" in refused["hint"]
    assert not (session.folder / "fine.txt").exists()


def test_with_a_check_the_tool_makes_the_job_that_supervisor_submit_makes(fleet: Fleet, session: Session):
    prompt = program(ASK, 'write("colour.txt", letters()[0]["text"])')
    begun = session.tool("submit_task", prompt=prompt, verify="grep green colour.txt", budget_usd=1)
    session.call("mail.send", reply_to=letter(session, "Which colour?")["message"], text="green")
    status = ended(session, begun["id"])
    assert (status["kind"], status["state"], status["checks"]) == (
        "job",
        "ready",
        [{"command": "grep green colour.txt", "verdict": "pass"}],
    )
    assert "+green" in session.call("work.task", id=begun["id"], part="diff")["diff"]
    session.call("work.task", id=begun["id"], part="apply")
    assert (session.folder / "colour.txt").read_text() == "green"
    by_hand = session.node.ask(
        "claudectl",
        "supervisor",
        "submit",
        "--prompt",
        program('said.append(tool("whoami"))', 'write("b.txt", "b")'),
        "--budget-usd",
        "1",
        cwd=session.folder,
    )
    jobs = {row["job"]: row for row in session.node.ask("job", "list")}
    assert jobs[begun["id"]].keys() == jobs[by_hand["job"]].keys()
    step = until(
        "the step is done",
        lambda: next(
            (one for one in operate(session.node, "job.show", job=by_hand["job"])["steps"] if one["state"] == "done"),
            None,
        ),
        3 * NEAR_S,
    )
    assert step["message"] == "[null]", "the steps of a person's job have no tools"


def test_a_task_after_another_starts_from_its_result_also_after_a_restart(tmp_path: Path):
    with open_workers(tmp_path, "laptop", "mini") as fleet:
        session = new_session(fleet)
        first = submit(session, ASK, 'write("colour.txt", hook("Stop")["additionalContext"].partition("\\n| ")[2][:5])')
        second = submit(session, 'write("copy.txt", open("colour.txt").read())', after=first)
        third = submit(session, 'write("last.txt", open("copy.txt").read())', after=second, verify="test -f last.txt")
        question = letter(session, "Which colour?")
        assert session.call("work.task", id=second)["state"] == "waiting"
        for node in fleet.nodes:
            node.kill()
            node.up(listen=node.facts["listen"][0])
        session.prompt()
        fleet.wait_known(session)
        session.call("mail.send", reply_to=question["message"], text="green")
        assert [ended(session, id_)["state"] for id_ in (first, second, third)] == ["done", "done", "ready"]
        for id_ in (first, second, third):
            session.call("work.task", id=id_, part="apply")
        assert (session.folder / "last.txt").read_text() == "green"
        assert len([one for one in session.call("mail.read", peek=True)["messages"] if one["kind"] == "result"]) == 3


def test_a_task_after_a_failed_one_never_starts(session: Session):
    first = submit(session, ENDLESS)
    second = submit(session, "pass", after=first)
    operate(session.node, "cancel", task=first)
    status = ended(session, second)
    assert (status["state"], "cancelled" in status["reason"]) == ("failed", True)
    assert session.refused("work.submit", prompt="x", after=first)["reason"] == "after"


def test_the_door_serves_only_the_tools_and_only_as_its_task(fleet: Fleet, session: Session):
    other = submit(session, "pass")
    ended(session, other)
    lines = (
        "import socket; os.chdir(HOME + '/.hivemesh-gate')",
        "def raw(verb, **args):",
        "    there = socket.socket(socket.AF_UNIX); there.connect('run/control.sock')",
        "    there.sendall(json.dumps({'v': 1, 'verb': verb, 'args': args}).encode() + b'\\n'); "
        "return json.loads(there.makefile().readline())",
        "said += [raw(verb)['error']['message'] for verb in ('tasks', 'role.bind', 'down', 'delegate')]",
        "said.append(raw('mail.send', to='caller', text='from the door', codex_thread='x', **{'from': "
        "'person'})['result']['from'])",
        f"said += [tool('task', id={other!r}), tool('claim_paths', paths=['a.txt'], minutes=5), tool('ask_project', "
        "project='other', question='what?')]",
        "said.append(tool('publish', to='supervisor', kind='task', text='{\"prompt\": \"x\", \"cwd\": "
        "\"/\"}')['error']['reason'])",
        "said.append(os.access('run', os.W_OK))",
    )
    id_ = submit(session, *lines)
    *unknown, sender, task, claim, index, job, is_writable = said(session, id_)
    assert all("does not support" in message for message in unknown)
    assert (sender["kind"], sender["session"], job, is_writable) == ("task", id_, "agent_limit", False)
    assert all("error" in reply for reply in (task, claim, index))


def test_another_persons_task_has_no_door(tmp_path: Path):
    with open_workers(tmp_path, "laptop") as fleet:
        laptop, ana = fleet.nodes[0], add_worker(fleet, "anas")
        ana.facts = ana.first_line()
        ana.ask("join", laptop.ask("invite", "--for", "ana")["link"], "--yes")
        until("they see each other", lambda: ana.sees(laptop) and laptop.sees(ana))
        prompt = program(
            'said += [tool("whoami"), sorted(os.listdir(HOME + "/.hivemesh-gate")), '
            'list(json.loads(option("--settings"))["hooks"])]'
        )
        laptop.run("config", "set", "policy", "allow owner=ana lend_key=yes")
        task = ana.ask("delegate", "laptop", "--agent", "claude", "--no-tree", "--detach", prompt)["task"]
        me, files, hooks = json.loads(operate(ana, "wait", task=task)["message"])
        assert (me, "run" in files, hooks) == (None, False, ["PreToolUse"])
        session = new_session(fleet)
        assert session.refused("work.submit", prompt="x", on="anas")["reason"] == "other_person"


def test_a_task_gets_mail_at_its_next_call_and_waits_for_an_answer_at_the_end_of_its_turn(session: Session):
    lines = (
        'said.append(hook("Stop"))',
        'tool("publish", to="caller", text="at work")',
        'while not (context := hook("PreToolUse").get("additionalContext")): pass',
        'said += [context, hook("PreToolUse")]',
        ASK,
        'said += [hook("Stop")["additionalContext"], hook("Stop")]',
    )
    id_ = submit(session, *lines)
    letter(session, "at work")
    sent = session.call("mail.send", to=id_, text="/use tabs")
    session.call("mail.send", reply_to=letter(session, "Which colour?")["message"], text="green")
    nothing, context, again, _, answer, last = said(session, id_)
    assert (nothing, again, last) == ({}, {}, {})
    assert ("| /use tabs" in context, f"session {session.id}" in context, "| green" in answer) == (True, True, True)
    until("it counts as shown", lambda: operate(session.node, "mail.show", message=sent["message"])["shown_at"])


def test_the_submitter_pauses_resumes_and_stops_its_task(fleet: Fleet, session: Session):
    mini = fleet.nodes[1]
    lines = (
        'tool("publish", to="caller", text="at work")',
        'while "mail:" not in subprocess.getoutput("cat ~/.hivemesh-gate/gate/pauses.json"): time.sleep(0.05)',
        'tool("publish", to="caller", text="before the call")',
        'verdict = hook("PreToolUse").get("permissionDecision")',
        'tool("publish", to="caller", text=f"after the call: {verdict}, paused: '
        "{os.path.exists(HOME + '/.hivemesh-gate/gate/pauses.json')}\")",
        "time.sleep(600)",
    )
    id_ = submit(session, *lines)
    letter(session, "at work")
    assert obeyed(session.node, session.call("mail.send", to=id_, kind="pause", text="wait"))["result"] == "paused"
    letter(session, "before the call")
    session.call("mail.send", to=id_, kind="resume", text="go on")
    assert letter(session, "after the call")["text"] == "after the call: None, paused: False"
    assert not [item for item in operate(mini, "inbox") if item.get("task") == id_]
    stop = session.call("mail.send", to=id_, kind="stop", text="enough")
    assert obeyed(session.node, stop)["result"] == "its task is cancelled"
    assert ended(session, id_)["state"] == "cancelled"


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


def test_a_late_answer_comes_as_mail_and_a_task_can_ask_too(tmp_path: Path):
    impatient = with_constants("node.coordination.tools.questions:WAIT_S=1")
    with open_workers(tmp_path, "laptop", "mini", through=impatient) as fleet:
        laptop, session = fleet.nodes[0], new_session(fleet)
        id_ = submit(
            session,
            'said += [tool("ask_human", question="Tabs or spaces?"), '
            'tool("publish", to="caller", text="still waiting"), hook("Stop")]',
        )
        reply = session.call("work.ask_human", question="Which port?")
        assert (reply["state"], reply["answer"]) == ("waiting", None)
        laptop.run("inbox", "answer", question_on(laptop, "Which port?")["id"], "8080")
        assert (letter(session, "8080")["kind"], letter(session, "8080")["reply_to"]) == ("answer", reply["id"])
        letter(session, "still waiting")
        laptop.run("inbox", "answer", question_on(laptop, "Tabs or spaces?")["id"], "tabs")
        asked, _, stop = said(session, id_)
        assert (asked["state"], "| tabs" in stop["additionalContext"]) == ("waiting", True)


def test_ask_project_quotes_the_index_of_any_own_machine_for_the_callers_project(fleet: Fleet, session: Session):
    mini, project = fleet.nodes[1], session.folder.name
    assert session.refused("work.ask_project", project=project, question="How do I log in?")["reason"] == "not_found"
    for name in (project, "private"):
        folder = repository(mini, name)
        (folder / "README.md").write_text("# Login\n\nTo log in, run the command `shop login` with your name.\n")
        git(mini, folder, "add", "-A")
        git(mini, folder, "commit", "-q", "-m", "docs")
        mini.run("share", "index", "build", "--yes", cwd=folder)
    found = session.tool("ask_project", project=project, question="How do I log in?")
    assert (found["name"], "shop login" in json.dumps(found), "README.md" in json.dumps(found)) == ("mini", True, True)
    assert (
        session.refused("work.ask_project", project="private", question="How do I log in?")["reason"] == "agent_caller"
    )
    assert "shop login" in json.dumps(
        said(
            session,
            submit(session, f'said.append(tool("ask_project", project={project!r}, question="How do I log in?"))'),
        )
    )


def test_with_a_role_the_work_goes_to_its_session_first(fleet: Fleet, session: Session):
    holder = fleet.session(session.node, session.folder, role="painter")
    id_ = submit(session, "pass", role="painter")
    offer = letter(holder, "PY pass")
    holder.call("mail.take", message=offer["message"])
    holder.call("mail.ack", message=offer["message"], result="painted")
    assert (ended(session, id_)["kind"], session.call("work.task", id=id_, part="message")["message"]) == (
        "job",
        "painted",
    )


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
