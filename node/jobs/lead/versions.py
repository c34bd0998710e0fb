"""The versions of a job's documents as they stood at their gates. They are part of the job's state, so they are
compressed and bounded.
"""

from __future__ import annotations

import zlib
from typing import Final

from mesh.base.errors import Usage
from node.jobs.lead.documents import document_of
from node.jobs.state.job import Job
from node.jobs.state.lead import Gate, Version

BYTES_MAX: Final = 128 * 1024
"""Compressed size of all versions of a job; the oldest go first."""
_KEPT: Final = ("brainstorm", "spec", "plan")


def keep(job: Job, gate: Gate) -> None:
    """Keep the document of a gate that has a new version."""
    if gate.kind not in _KEPT or not (gate.kind != "plan" or job.plan.steps or gate.plan.parts):
        return
    text = document_of(job, gate.kind, has_head=False)
    kept = job.lead.shown
    kept.append(
        Version(
            gate.kind, gate.version, zlib.compress(text.encode(errors="replace")), job.lead.remarks.get(gate.kind, ())
        )
    )
    while sum(len(one.data) + sum(map(len, one.findings)) + 64 for one in kept) > BYTES_MAX:
        del kept[0]


def read(job: Job, document: str, number: int | None) -> dict[str, object]:
    """Return the JSON of one version, or with None of the document as it stands.

    Raises:
        Usage: There is no such document or version.
    """
    if number is None:
        findings = list(job.lead.remarks.get(document, ()))
        return {"text": document_of(job, document), "version": job.lead.versions.get(document), "findings": findings}
    kept = {one.number: one for one in job.lead.shown if one.document == document}
    if number not in kept:
        hint = f"these are kept: {', '.join(map(str, kept))}" if kept else "only what has waited at a gate has versions"
        raise Usage(f"the job has no version {number} of its {document}", hint=hint)
    return {
        "text": zlib.decompress(kept[number].data).decode(),
        "version": number,
        "findings": list(kept[number].findings),
    }
