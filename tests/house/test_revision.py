"""A change of any message changes the revision, since the codec drops a field that it does not know in silence."""

from __future__ import annotations

import hashlib
from dataclasses import dataclass, make_dataclass
from typing import Annotated, Optional

from mesh.base.codec import Count, Range, Size, added_later
from mesh.records.presence import REVISION
from tests.support.message_shapes import enumerations, registries, shape, untagged

DIGESTS = {12: "dacb99755e9322f1"}
"""The digest of all message shapes at each ``REVISION``."""

NEVER_SENT = (
    "hive.observation.tracker",
    "mesh.join.pair_session",
    "mesh.replica.forgotten",
    "mesh.replica.former_meshes",
    "mesh.replica.reservation",
    "node.base.agents.transcript",
    "node.base.config.policy_rules",
    "node.learning.sync.export",
    "node.learning.sync.received",
    "node.limits.checkpoints.",
    "node.limits.quota.state_file",
    "node.machines.backup.",
    "node.migrations.",
    "node.sessions.transcripts.",
    "node.tasks.state.",
    "node.terminals.move.",
)
"""Modules whose structs are only stored. Every other struct counts as a message."""


def messages_digest() -> str:
    shapes = {f"{tag} {shape(struct)}" for registry in registries() for tag, struct in registry.tags.items()}
    bodies = [shape(struct) for struct in untagged() if not struct.__module__.startswith(NEVER_SENT)]
    return hashlib.sha256("\n".join(sorted([*shapes, *bodies, *enumerations()])).encode()).hexdigest()[:16]


def test_a_changed_message_has_a_new_revision():
    digest = messages_digest()
    assert DIGESTS.get(REVISION) == digest, (
        f"The messages are not those of revision {max(DIGESTS)}. Set REVISION to {max(DIGESTS) + 1} in "
        f'mesh/records/presence.py, and add the line `{max(DIGESTS) + 1}: "{digest}",` to DIGESTS in this file.'
    )
    assert max(DIGESTS) == REVISION


def test_a_shape_has_nested_types_bounds_optionality_and_defaults():
    @dataclass(frozen=True)
    class Inner:
        flag: bool = True

    fields = [
        ("state", Annotated[int, Range(0, 11)] | None),
        ("inner", Optional[Inner]),  # noqa: UP045 - Python 3.14 no longer tells the two spellings apart.
        ("words", Annotated[tuple[Annotated[str, Size(1, 8)], ...], Count(4)], added_later(("é",))),
    ]
    assert shape(make_dataclass("Outer", fields)) == (
        r"[state: int(0, 11)?; inner: [flag: bool = True]?; words: list(str(1, 8), 4) = ['\xe9'] later]"
    )
