"""Tests of the assignment of processes that hooks have named."""

from dataclasses import replace

from node.base.agents.transcript import ProcessNote
from node.sessions.processes.process_map import RunningSessions
from node.sessions.processes.process_scan import AgentProcess, ProcessLook
from node.sessions.processes.terminals import AgentTerminal
from node.sessions.status.status_rules import Life
from tests.unit.node.sessions.status.test_fold import asking, ms

ALIVE = Life("alive", pid=7)


def process_of(machine, look, at_s):
    running = RunningSessions(machine.listing)
    running.update(look, lambda process: (process.agent, process.session), ms(at_s))
    return running.processes.get(machine.key)


def test_a_session_loses_its_process_to_the_one_that_the_status_file_names():
    """The end by /clear was not reported."""
    hooked = AgentProcess("claude", "s", 7, ALIVE)
    after = replace(
        hooked, session="t", note=ProcessNote(7, "t", None, "1", None, True, "idle", None, None, None, None, False)
    )
    assert process_of(asking(), ProcessLook([], [hooked]), 60) == hooked
    assert process_of(asking(), ProcessLook([after], [hooked]), 60) is None


def test_a_session_in_the_server_of_codex_outlives_its_terminal_only_during_a_turn():
    machine, hooked = asking("codex"), [AgentProcess("codex", "s", 7, ALIVE, served=True, server=True)]
    assert process_of(machine, ProcessLook([], hooked), 60).life.state == "alive"
    machine.hook("Stop", 61)
    assert process_of(machine, ProcessLook([], hooked), 62).life.state == "gone"
    shown = process_of(
        machine, ProcessLook([], hooked, [AgentTerminal("codex", 8, "/srv/shop", Life("alive", typing=True))]), 62
    )
    assert (shown.life.state, shown.pid, shown.terminal_pid, shown.life.typing) == ("alive", 7, 8, True)
