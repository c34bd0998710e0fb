"""Tests of the assignment of sessions to terminals. A terminal's process id is also its start time in minutes."""

from node.sessions.processes.terminals import AgentTerminal, assign
from node.sessions.status.session_list import Candidate
from node.sessions.status.status_rules import Life


def terminal(pid, cwd="/a", agent="codex", **more):
    return AgentTerminal(agent, pid, cwd, Life("alive", started_ms=pid * 60_000), **more)


def session(name, minute, cwd="/a", agent="codex", **more):
    return Candidate((agent, name), cwd, minute * 60_000, **more)


def shown(assigned):
    return {key[1]: one.pid for key, one in assigned.items() if one.pid}


def test_closing_one_of_two_terminals_in_a_folder_ends_its_own_session():
    sessions = [session("x", 2), session("y", 4)]
    both = assign({}, sessions, [terminal(1), terminal(3)])
    assert shown(both) == {"x": 1, "y": 3}
    assert shown(assign(both, sessions, [terminal(1)])) == {"x": 1}
    assert shown(assign({}, [sessions[0], session("y", 4, ended=True)], [terminal(1)])) == {"x": 1}, (
        "after a restart of the node"
    )


def test_a_new_terminal_shows_an_earlier_session_only_if_it_resumes():
    assert shown(assign({}, [session("x", 2)], [terminal(3)])) == {}
    assert shown(assign({}, [session("x", 2, ended=True)], [terminal(3, resumes=True)])) == {"x": 3}


def test_a_new_session_replaces_the_one_in_its_terminal_until_that_is_used_again():
    cleared = assign(assign({}, [session("x", 2)], [terminal(1)]), [session("x", 2), session("y", 4)], [terminal(1)])
    assert shown(cleared) == {"y": 1}
    assert shown(assign(cleared, [session("x", 5), session("y", 4)], [terminal(1)])) == {"x": 1}


def test_only_codex_works_in_another_folder_than_its_terminal():
    assert shown(assign({}, [session("x", 2, "/b")], [terminal(1)])) == {"x": 1}
    assert shown(assign({}, [session("x", 2, None)], [terminal(1)])) == {}, "its first line is not written yet"
    assert shown(assign({}, [session("x", 2, "/b", "gemini")], [terminal(1, agent="gemini")])) == {}
    assert shown(assign({}, [session("x", 2)], [terminal(1, standalone=True)])) == {}
