"""The targets of plans, task files and the letters of a job's agents."""

from __future__ import annotations

from node.jobs.plan.agent_reports import parse_done_untrusted, parse_pass_untrusted, parse_verdict_untrusted
from node.jobs.plan.checks import check_graph
from node.jobs.plan.document import read_document_untrusted
from node.jobs.plan.errors import Problem
from node.jobs.plan.grammar import parse_plan_untrusted
from node.jobs.plan.profile import Profile
from node.jobs.plan.render import to_toml
from tests.fuzz.target import Target
from tests.support.fakes.plans import GOAL, PLANS

_SOUND = tuple(text.encode() for text in PLANS)


def _plan(data: bytes) -> None:
    plan = parse_plan_untrusted(data, profile=Profile(hub=("core/**",)))
    assert check_graph(plan) == []
    assert parse_plan_untrusted(to_toml(plan).encode()) == plan


def _document(data: bytes) -> None:
    assert read_document_untrusted(data, "f").sentences([Problem(("task", 0, "name"), "wrong")])


def _answer(data: bytes) -> None:
    passed, reasons = parse_pass_untrusted(data.decode(errors="replace"))
    assert b"PASS" in data if passed else reasons


PLAN_TARGETS: dict[str, Target] = {
    "node.jobs.plan.document.read_document_untrusted": Target(_document, _SOUND),
    "node.jobs.plan.grammar.parse_plan_untrusted": Target(_plan, _SOUND),
    "node.jobs.plan.grammar.parse_plan_untrusted agent": Target(
        lambda data: parse_plan_untrusted(data, by_agent=True, profile=Profile()), (GOAL.encode(),)
    ),
    "node.jobs.plan.agent_reports.parse_done_untrusted": Target(
        parse_done_untrusted, (b'{"summary":"s","test":"t::a","red":"HEAD~1"}', b'{"blocked":"size","text":"t"}')
    ),
    "node.jobs.plan.agent_reports.parse_verdict_untrusted": Target(
        parse_verdict_untrusted,
        (b'{"verdict":"changes","findings":[{"weight":"minor","about":"code","file":"a.py","line":3,"text":"t"}]}',),
    ),
    "node.jobs.plan.agent_reports.parse_pass_untrusted": Target(_answer, (b"PASS: fine", b"FAIL: no token")),
}
