"""Work that agents pass on, when a limit is set, a node is killed, a file is damaged, a session dies or a machine is
old.
"""

from __future__ import annotations

import re
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import trio

from node.coordination.handoffs.attachment import Attachment
from node.coordination.handoffs.last_handoff import LastHandoffs
from node.coordination.handoffs.service import Handoffs
from node.tasks.agent.task_gate import has_tools
from tests.process.constants import with_constants
from tests.process.coordination import Session, operate
from tests.process.coordination.test_work import ENDLESS, letter, new_session, open_workers, program, said, submit
from tests.process.nodes import Node, repository, until
from tests.unit.node.coordination.mail.machines import Machine, level
from tests.unit.node.coordination.mail.machines import session as session_on


def restart(node: Node, crash: tuple[str, str, int] | None = None) -> None:
    node.kill()
    node.up(listen=node.facts["listen"][0], crash=crash)


def hand_over(giver: Session, taker: Session) -> str:
    id_ = str(giver.call("mail.send", to=taker.id, kind="handoff", text="Fix paths")["message"])
    until("it has arrived", lambda: operate(giver.node, "mail.show", message=id_)["state"] == "arrived")
    return id_


def test_no_way_to_start_work_passes_the_limit_of_the_session(tmp_path: Path):
    with open_workers(
        tmp_path, "laptop", "mini", settings='rules = ["limit usd=1.6 per=session then=stop"]\n'
    ) as fleet:
        (laptop, mini), session = fleet.nodes, new_session(fleet)

        def delegate() -> Any:
            task = session.ask(
                "delegate", "mini", "--agent", "claude", "--detach", program("said.append(budget)", "cost = budget")
            )["task"]
            return operate(laptop, "wait", task=task)["message"]

        assert (
            session.fault("delegate", "mini", "--agent", "codex", "--detach", "x", code=125)["reason"] == "agent_limit"
        )
        assert [delegate(), delegate()] == ["[0.8]", "[0.4]"]
        sent = session.call("mail.send", to="supervisor", kind="task.created", text=program(ENDLESS))
        job = until(
            "it is a job", lambda: operate(laptop, "mail.show", message=sent["message"])["result"]
        ).removeprefix("job ")
        assert operate(laptop, "job.show", job=job)["budget_usd"] == 0.2
        taker = fleet.session(mini, repository(mini, session.folder.name))
        taker.call("mail.take", message=hand_over(session, taker))
        assert session.call("work.task", id=letter(session, " is task ")["text"].split()[4])["budget_usd"] == 0.1
        laptop.run("job", "cancel", job)
        session.clear()
        fleet.wait_known(session)
        assert delegate() == "[0.8]"


def test_a_hand_over_opens_once_although_its_node_is_killed(tmp_path: Path):
    crash = ("node.coordination.mail.service:Mail.send", "before", 1)  # The task has started, and nobody is told yet.
    with open_workers(tmp_path, "laptop", "mini") as fleet:
        (laptop, mini), giver = fleet.nodes, new_session(fleet)
        taker = fleet.session(mini, repository(mini, giver.folder.name))
        id_ = hand_over(giver, taker)
        restart(laptop, crash)
        until(
            "it is killed",
            lambda: taker.begin_call("mail.take", message=id_).result(60) and laptop.process.poll() is not None,
        )
        restart(laptop)
        assert letter(taker, " is task ")["text"].split()[4] == operate(laptop, "tasks", all=True)[0]["task"]
        assert len(operate(laptop, "tasks", all=True)) == 1


def test_a_letter_of_another_machine_opens_no_tree_of_this_one(tmp_path: Path):
    here, there, started = Machine("a" * 26), Machine("b" * 26), []
    data = Attachment(commit="a" * 40, top="/home/me/private").encoded()
    sent = there.send(
        here.name,
        kind="handoff",
        data=data,
        sender=replace(session_on(here.name), kind="person"),
        state="taken",
        taken_ms=1,
        attempt=1,
        reader=session_on(there.name),
    )
    level(here, there)
    mail = SimpleNamespace(
        me=session_on(here.name), is_home=lambda message: message.home == here.name, get=lambda _: None
    )
    nursery = SimpleNamespace(start_soon=lambda *task: started.append(task))
    trio.run(Handoffs(None, nursery, mail, None, LastHandoffs(str(tmp_path)))._on_change, here.get(sent))
    assert not started


def test_apply_by_tool_has_the_rules_and_claims_of_its_own_session_in_a_server(tmp_path: Path):
    """On a single machine, the work runs there."""
    with open_workers(tmp_path, "laptop", settings='rules = ["deny tool=Edit role=reviewer"]\n') as fleet:
        laptop = fleet.nodes[0]
        writer, reviewer = fleet.codex(laptop, *[repository(laptop)] * 2)
        operate(laptop, "role.bind", role="reviewer", session=reviewer.id)
        writer.run("claim", "add", "a.txt", "--mode", "exclusive")
        laptop.run("rule", "add", "allow tool=mcp__hivemesh__submit_task")
        said(writer, id_ := submit(writer, 'write("a.txt", "x")'))
        assert writer.call("work.task", id=id_)["name"] == "laptop"
        assert reviewer.refused("work.task", id=id_, part="apply")["reason"] in ("gate", "claimed")
        assert writer.call("work.task", id=id_, part="apply")["files"][0]["path"] == "a.txt"
        said(writer, id_ := submit(writer, 'write("b.txt", "x")', verify="true"))
        assert reviewer.refused("work.task", id=id_, part="apply")["reason"] == "gate"
        writer.call("work.task", id=id_, part="apply")


@pytest.mark.parametrize(
    ("read_only", "caller", "has"), [(False, "session", True), (True, "session", False), (False, "", False)]
)
def test_of_a_job_only_the_writer_of_an_agents_step_has_tools(read_only: bool, caller: str, has: bool):
    context = SimpleNamespace(settings=SimpleNamespace(tools=True), is_mine=lambda _: True)
    agent = SimpleNamespace(agent="claude", caller=caller)
    spec = SimpleNamespace(agent=agent, step=SimpleNamespace(read_only=read_only))
    assert has_tools(context, SimpleNamespace(spec=spec, key=SimpleNamespace(requester=b""))) is has


def test_a_node_starts_and_serves_with_damaged_files(tmp_path: Path):
    with open_workers(tmp_path, "laptop") as fleet:
        (laptop,), session = fleet.nodes, new_session(fleet)
        names = (
            "gate/roles.json",
            "gate/claims.json",
            "gate/work.json",
            "gate/mail.json",
            "gate/exclusive.json",
            "gate/marks",
            "keeper.db",
            "handoffs",
            "mail",
        )
        laptop.kill()
        for name in names:
            (laptop.home / name).write_bytes(b"\xffdamaged" * 1000)
        for code in (0, 1):  # As damaged files, then as folders.
            restart(laptop)
            session.prompt()
            fleet.wait_known(session)
            for words in (
                ("mail", "role", "bind", "impl"),
                ("claim", "add", "a.txt"),
                ("claim", "add", "b.txt", "--mode", "exclusive"),
                ("mail", "send", session.id, "--kind", "handoff", "x"),
                ("mail",),
            ):
                session.run(*words, code=code if {"role", "claim"}.intersection(words) else 0)
            assert operate(laptop, "mail.sent")["messages"]
            laptop.kill()
            for path in (laptop.home / name for name in names):
                if not path.is_dir():
                    path.unlink(missing_ok=True)
                    path.mkdir()


def offer_step(session: Session) -> str:
    """Start a job whose step is offered to a session."""
    session.call("role.bind", role="backend")
    words = ("--single", program('write("by-agent.txt", "x")'), "--role", "backend", "--detach")
    return str(session.node.ask("job", "start", *words, cwd=session.folder)["job"])


def log_when_ready(node: Node, job: str) -> str:
    until("the job is ready", lambda: operate(node, "job.show", job=job)["state"] == "ready", 180)
    return node.run("job", "show", job, "--log").out


def test_a_step_goes_to_an_agent_when_its_session_dies(tmp_path: Path):
    with open_workers(tmp_path, "laptop", through=with_constants("node.jobs.work.role_run:GONE_S=1")) as fleet:
        job = offer_step(session := new_session(fleet))
        session.call("mail.take", message=letter(session, "is offered to the role")["message"])
        session.kill()
        assert "the session that took it has ended" in log_when_ready(session.node, job)


def test_a_step_that_its_role_does_not_take_is_delegated(tmp_path: Path):
    with open_workers(tmp_path, "laptop", through=with_constants("node.jobs.work.role_run:TAKE_S=1")) as fleet:
        job = offer_step(session := new_session(fleet))
        log = log_when_ready(session.node, job)
        assert "the role backend has not taken it" in log
        message = re.findall(r"as message (\w+)", log)[0]
        assert session.refused("mail.take", message=message)["reason"] == "expired"
