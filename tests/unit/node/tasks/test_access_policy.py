"""Rights for a task's access, on the worker and in a clone's stored answer."""

import itertools
from dataclasses import replace
from types import SimpleNamespace

import pytest

from node.base.config.policy_rules import read_line
from node.base.config.run_settings import RunSettings
from node.base.messages.access import Access
from node.base.messages.agents import AgentSpec
from node.tasks.policy import Allow, Ask, Deny, decide
from node.tasks.requester.files.clone_answer import CloneAnswer
from node.tasks.requester.files.clone_options import with_answer
from node.tasks.requester.request import RunRequest
from tests.unit.node.tasks.test_policy import SPEC, member

OPEN = RunSettings(runs="mine", terminals="mine", policy=(read_line("allow role=member"),))
AS_ME = replace(SPEC, access=Access(as_me=True))


@pytest.mark.parametrize("access", [Access(as_me=True), Access(gpu=True), Access(ports=(5432,))])
def test_only_the_owner_in_person_gets_it_and_no_policy_line_replaces_the_right_to_a_shell(access):
    passed = {}
    for case in itertools.product(("mine", "ask", "off"), (True, False), (True, False), ("", "hpc")):
        terminals, mine, by_agent, cluster = case
        settings, spec = replace(OPEN, terminals=terminals), replace(SPEC, access=access, cluster=cluster)
        verdict = decide(settings, member("mini"), member("laptop", mine=mine), spec, sandbox=True, by_agent=by_agent)
        if not isinstance(verdict, Deny):
            passed[case] = verdict
    assert passed == {("mine", True, False, ""): Allow(), ("ask", True, False, ""): Ask()}


def test_an_offline_task_stays_behind_the_proxy_where_others_get_the_machines_network():
    settings, spec = replace(OPEN, network="host"), replace(SPEC, access=Access(offline=True))
    assert decide(settings, member("mini"), member("laptop"), spec, sandbox=True).caps.network == "on"


@pytest.mark.parametrize(
    ("settings", "spec", "has_sandbox", "reason"),
    [
        (replace(OPEN, sandbox="require"), AS_ME, True, "sandbox"),
        (replace(OPEN, policy=(read_line("allow role=member sandbox=required"),)), AS_ME, True, "sandbox"),
        (OPEN, replace(AS_ME, agent=AgentSpec("claude", "go")), True, "kind"),
        (OPEN, replace(SPEC, access=Access(isolated=True)), False, "sandbox"),
        (replace(OPEN, network="off"), replace(SPEC, access=Access(ports=(5432,))), True, "network"),
    ],
)
def test_refusals(settings, spec, has_sandbox, reason):
    assert decide(settings, member("mini"), member("laptop"), spec, sandbox=has_sandbox).reason == reason


@pytest.mark.parametrize("access", [Access(auto=True), Access(optional_auto=True)])
def test_auto_is_only_for_the_owner_in_person(access):
    spec, mini = replace(SPEC, access=access), member("mini")
    assert decide(OPEN, mini, member("laptop"), spec, sandbox=True) == Allow()
    assert decide(OPEN, mini, member("laptop"), spec, sandbox=True, by_agent=True).reason == "agent_caller"
    assert decide(OPEN, mini, member("laptop", mine=False), spec, sandbox=True).reason == "other_person"


def test_stored_options_stay_with_ones_own_machines_and_as_me_with_commands():
    stored = CloneAnswer(keep_dirty=True, as_me=True, ports=[5432])

    def given(worker, **changes):
        context = SimpleNamespace(directory=SimpleNamespace(member=lambda _: worker))
        request, notes = with_answer(context, RunRequest(worker.node, ["true"], **changes), stored)
        return request.access.as_me, request.access.optional_ports, request.keep_dirty, len(notes)

    assert given(member("mini")) == (True, (), True, 0)
    assert given(member("mini"), agent=object()) == (False, (5432,), True, 0)
    assert given(member("mini", mine=False)) == given(member("mini"), cluster="hpc") == (False, (), True, 1)
    stored = CloneAnswer()
    assert given(member("mini"))[2]
    assert not any(
        given(member("mini"), **more)[2] for more in ({"ref": "HEAD"}, {"agent": object()}, {"cluster": "c"})
    )
    assert not given(member("mini", mine=False))[2]
