"""An agent reads only its own project."""

from __future__ import annotations

import pytest

from mesh.base.errors import Refused
from node.base.operations.call import Call
from node.base.operations.caller import CallingAgent, ProcessKey

OURS, THEIRS = "r" + "1" * 12, "r" + "2" * 12


def agent_of(project: str | None, sure_sessions: frozenset[str] | None = None) -> Call:
    agent = CallingAgent(ProcessKey(7, 7), project=project, repository=OURS, sure_sessions=sure_sessions)
    return Call("read", {}, agent=agent)


def test_an_agent_is_refused_other_projects_and_a_namesake_of_its_own():
    Call("read", {}).check_read("bank", "this session")
    agent_of("shop").check_read("shop", "this session", OURS)
    for own, project, repository in (("shop", "bank", ""), ("shop", "shop", THEIRS), (None, None, "")):
        with pytest.raises(Refused, match="reads only its own project"):
            agent_of(own).check_read(project, "this session", repository)


def test_beside_a_namesake_an_entry_must_be_known_to_be_of_the_agents_repository():
    call = agent_of("shop", frozenset({"known"}))
    assert [call.may_read_entry("shop", session=one) for one in ("known", "unknown")] == [True, False]
    assert [call.may_read_entry("shop", repository=one) for one in (OURS, THEIRS)] == [True, False]
    with pytest.raises(Refused, match="two repositories"):
        call.check_read_entry("shop", "this task")
