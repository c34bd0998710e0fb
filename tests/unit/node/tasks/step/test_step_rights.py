"""The task of a job's step gets no more than its job was given, and its files stay in its home."""

from __future__ import annotations

import os
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import trio

from mesh.base.codec import encode
from mesh.base.errors import PeerFault
from mesh.base.ports import Incoming
from node.base.messages.agents import AgentSpec
from node.base.messages.steps import HomeFile, StepFileChunk, StepFiles, StepSpec
from node.base.messages.tasks import STATES, TASK_MESSAGES, Directions, Hop
from node.base.peers.purposes import PURPOSE_DIRECTIONS
from node.hooks.task_socket import CHECK_REPORTS
from node.tasks.agent.given_login import LOGIN_FORMS
from node.tasks.launcher.bwrap import SandboxSpec
from node.tasks.launcher.mounts import Bind
from node.tasks.policy import Allow, Ask, Deny
from node.tasks.state.task import WORKED
from node.tasks.step import step_files, step_socket
from node.tasks.step.approval import with_approval
from node.tasks.step.directions import serve_directions
from node.tasks.step.read_only import restrict
from node.tasks.step.report import read_report_file
from node.tasks.step.tool_call_budget import watch_step
from tests.support.fakes.desk import SPEC, open_desk
from tests.support.fakes.recorded_calls import texts
from tests.support.fakes.trees import write

STEP = replace(SPEC, tree="a" * 40, repository=bytes(16), step=StepSpec("job1"))
AGENT = AgentSpec("claude", "go")


async def test_a_yes_to_a_job_covers_only_that_job_of_that_machine(tmp_path):
    async with open_desk(tmp_path) as desk:
        spec = {"repository": STEP.repository, "step": STEP.step}
        task = await desk.add("asking", spec=spec, side=WORKED, requester=desk.mini, request=b"r" * 16)
        assert with_approval(desk.context, desk.mini.node, STEP, Ask()) == Ask()
        await desk.context.store.put(replace(task, state="accepted", hops=(Hop(STATES.index("accepted"), 1),)))
        assert with_approval(desk.context, desk.mini.node, STEP, Ask()) == Allow()
        assert with_approval(desk.context, desk.mini.node, STEP, Deny("policy", "")) == Deny("policy", "")
        for requester, other in (
            (desk.box, STEP),
            (desk.mini, replace(STEP, repository=b"x" * 16)),
            (desk.mini, replace(STEP, step=StepSpec("job1", read_only=True))),
        ):
            assert with_approval(desk.context, requester.node, other, Ask()) == Ask()


async def test_directions_reach_only_the_agent_of_the_senders_own_step(tmp_path):
    async def ignore(_message: bytes) -> None:
        await trio.lowlevel.checkpoint()

    async with open_desk(tmp_path) as desk:
        for sender, step, arrived in ((desk.box, STEP.step, 0), (desk.mini, None, 0), (desk.mini, STEP.step, 1)):
            task = await desk.add("running", spec={"agent": AGENT, "step": step}, side=WORKED, requester=desk.mini)
            request = TASK_MESSAGES.encode(Directions(task.key.task, 1, "stop"))
            channel = SimpleNamespace(peer=sender.node, send=ignore)
            await serve_directions(desk.context, Incoming(channel, PURPOSE_DIRECTIONS.number, request))
            assert len(texts(desk.folder(task))) == arrived


async def test_a_report_has_neither_a_linked_file_nor_the_login(tmp_path):
    async with open_desk(tmp_path) as desk:
        task = await desk.add(side=WORKED)
        write(
            desk.folder(task),
            {"key": "secret", LOGIN_FORMS: "sk-the-agents-login", "home/report": "sk-the-agents-login!"},
        )
        os.link(desk.folder(task) / "key", desk.folder(task) / "home/linked")
        with desk.context.opened(task) as at:
            assert read_report_file(at, "linked") is None
            assert b"sk-the-agents-login" not in read_report_file(at, "report").data


def test_a_step_names_no_hidden_file_and_only_an_agent_can_be_read_only():
    assert step_files.is_valid_step(STEP)
    assert not step_files.is_valid_step(replace(STEP, step=StepSpec("job", letters=(".claude/login",))))
    assert not step_files.is_valid_step(replace(STEP, step=StepSpec("job", read_only=True)))


async def test_a_report_beyond_its_size_is_refused(tmp_path, monkeypatch):
    monkeypatch.setitem(step_files._BYTES_MAX, step_files.REPORT, 3)
    with pytest.raises(PeerFault, match="too large"):
        await step_files.receive(None, step_files.REPORT, StepFileChunk(b"four"))


async def test_an_agent_far_beyond_its_time_is_ended(tmp_path):
    reasons = []

    async def end(reason: str) -> None:
        reasons.append(reason)

    async with open_desk(tmp_path) as desk:
        spec = {"agent": AGENT, "step": StepSpec("job", polite_s=60)}
        await watch_step(desk.context, await desk.add("running", spec=spec, side=WORKED, started_ms=1), bool, end)
    assert reasons == ["effort"]


def test_a_reviewer_can_neither_write_the_tree_nor_see_the_systems_programs(tmp_path):
    write(tmp_path, {"kept/.keep": "", "agent/run": "a program", "tools/cc": ""})
    tree, home = (Bind(str(tmp_path / name), f"/{name}", writable=True) for name in ("tree", "home"))
    spec = restrict(
        SandboxSpec((tree, home), {}, "/tree"),
        tmp_path,
        [str(tmp_path / "agent/run")],
        [str(tmp_path / "tools")],
        "/me",
    )
    binds = {bind.target: bind for bind in spec.binds}
    assert [bind for bind in spec.binds if bind.writable] == [home]
    assert Path(binds["/usr/bin"].source).parent == tmp_path / "kept"
    assert str(tmp_path / "tools") not in binds


async def test_reports_are_checked_only_a_few_times(tmp_path, monkeypatch):
    objections = []

    async def ask_often(listener: trio.SocketListener, handlers: dict[str, Any], _admit: object) -> None:
        async with listener:
            objections.extend([await handlers[CHECK_REPORTS](None) for _ in range(step_socket.CHECKS_MAX + 1)])

    monkeypatch.setattr(step_socket, "run_control", ask_often)
    async with open_desk(tmp_path) as desk:
        task = await desk.add("running", spec={"step": STEP.step}, side=WORKED)
        (desk.folder(task) / "home" / step_socket.GATE / "run").mkdir(parents=True)
        await step_socket.run_step_socket(desk.context, task, lambda step, files: "no", None)
    assert objections == [*["no"] * step_socket.CHECKS_MAX, ""]


async def test_the_files_of_a_step_are_not_written_into_a_hard_link(tmp_path):
    async with open_desk(tmp_path) as desk:
        folder = desk.folder(task := await desk.add(side=WORKED))
        write(folder, {"key": "mine", "home/other": ""})
        os.link(folder / "key", folder / "home/plan")
        await step_files.store(desk.context, task, step_files.FILES, encode(StepFiles((HomeFile("plan", b"sent"),))))
        with pytest.raises(FileExistsError):
            step_files.unpack(desk.context, task)
        assert (folder / "key").read_text() == "mine"
