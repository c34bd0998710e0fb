"""The targets of the letters that only a job's planner and lead write."""

from __future__ import annotations

from node.jobs.lead.change import parse_document_untrusted, requirements_of
from node.jobs.lead.decisions import parse_decisions_untrusted
from tests.fuzz.target import Target


def _spec(data: bytes) -> None:
    assert requirements_of(parse_document_untrusted(data, is_spec=True))


LEAD_TARGETS: dict[str, Target] = {
    "node.jobs.lead.change.parse_document_untrusted": Target(
        _spec, (b"# Limits\n\n- R1: the 6th try is refused\n**R2.** it is logged\n",)
    ),
    "node.jobs.lead.decisions.parse_decisions_untrusted": Target(
        parse_decisions_untrusted,
        (b'{"decisions":[{"do":"retry","step":"a","text":"port 80","why":"w"},{"do":"ask","text":"which?"}]}',),
    ),
}
