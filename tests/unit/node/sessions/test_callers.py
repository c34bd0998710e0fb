"""What the node takes a calling agent for."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace

import pytest

from mesh.base.errors import Refused
from node.base.operations.call import Call
from node.base.operations.caller import CallingAgent, ProcessKey
from node.sessions.callers import CALLER_SANDBOX, CALLER_SESSION, Callers, sessions_of
from node.sessions.status.summary import SessionState
from tests.fuzz.targets.share import BODY
from tests.support.fakes.operations import OPERATIONS

AGENT = CallingAgent(ProcessKey(7, 7))


class Watcher:
    """Runs the first of its sessions in the agent's process."""

    def __init__(self) -> None:
        self.bodies, self.mode = [replace(BODY, repository="r1")], ""

    def listed(self) -> list[SessionState]:
        return [SessionState(body, True, "hook") for body in self.bodies]

    def process_of(self, agent: str, session: str) -> object:
        return SimpleNamespace(pid=7 if session == BODY.session else 8)

    def running(self) -> list[object]:
        return [SimpleNamespace(key=BODY.key, pid=7, mode=self.mode, folder="/shop")]


@pytest.fixture
def callers(tmp_path) -> Callers:
    def admit(operation, *_: object) -> CallingAgent:
        if operation.agents == "refused":
            raise Refused("not for agents")
        return AGENT

    return Callers(Watcher(), SimpleNamespace(admit=admit), OPERATIONS, str(tmp_path))


def test_an_agent_keeps_the_project_in_which_it_began_and_is_told_from_a_namesake(callers: Callers):
    with pytest.raises(Refused):
        callers.admit(Call("share.add", {}))
    callers.watcher.bodies.append(replace(BODY, session="namesake", repository="r2"))
    agent = callers.admit(Call("fleet", {}))
    assert (agent.project, agent.repository, agent.sure_sessions) == ("shop", "r1", {BODY.session})
    callers._first_projects[BODY.key] = "shop"
    callers.watcher.bodies[0] = replace(BODY, project="vault")
    assert callers.admit(Call("fleet", {})).project == "shop"


def test_an_agent_passes_on_no_more_than_its_mode_and_sandbox_allow(callers: Callers):
    for callers.watcher.mode, arguments, limits in (
        ("", {}, (False, False)),
        ("plan", {}, (True, False)),
        ("", {CALLER_SANDBOX: "read-only", CALLER_SESSION: BODY.session}, (True, True)),
    ):
        agent = callers.admit(Call("fleet", arguments))
        assert (agent.is_read_only, agent.is_offline) == limits


def test_a_caller_in_a_shared_server_escapes_no_rules_by_naming_an_idle_session():
    idle, busy = (
        SimpleNamespace(key=("codex", id_), pid=9, in_turn=id_ == "busy", threads=()) for id_ in ("idle", "busy")
    )
    watcher = SimpleNamespace(running=lambda: [idle, busy])
    assert sessions_of(watcher, replace(AGENT, server=9, session="idle")) == [idle.key, busy.key]
    assert sessions_of(watcher, replace(AGENT, server=9, session="busy")) == [busy.key]
