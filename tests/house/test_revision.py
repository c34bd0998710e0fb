"""A change of any message changes the revision, and what outlasts a revision keeps its bytes.

The codec silently drops a field that it does not know, so nothing else would notice such a change.
"""

from __future__ import annotations

import hashlib
import os
from dataclasses import dataclass, make_dataclass
from typing import Annotated, Optional

from mesh.base.codec import Count, Range, Size, added_later
from mesh.join.forwarder import FORWARD_MESSAGES
from mesh.link.messages import CIRCUIT_MESSAGES, MESSAGES
from mesh.records.presence import REVISION
from mesh.replica.rotate_key import ROTATION_MESSAGES
from node.base.messages.hole_punch import PUNCH_MESSAGES
from node.base.messages.inbox import Whole
from node.base.messages.tasks import TASK_TAGS
from node.base.messages.update import UPDATE_MESSAGES
from tests.support.message_shapes import (
    ROOT,
    coded_without_tag,
    enumerations,
    fields_of,
    name_of,
    registries,
    shape,
    tagged,
    untagged,
    with_nested,
)

DIGESTS = {12: "5e291e18719d2c3c"}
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

OF_EVERY_RELEASE = {
    **MESSAGES.tags,
    **CIRCUIT_MESSAGES.tags,
    **PUNCH_MESSAGES.tags,
    **ROTATION_MESSAGES.tags,
    **FORWARD_MESSAGES.tags,
    **UPDATE_MESSAGES.tags,
    64: TASK_TAGS[64],
    68: TASK_TAGS[68],
}
"""The messages of a link itself, of joining and of ``FROZEN_PURPOSES``, and an offer with its refusal."""
LASTING = ROOT / "tests/support/vectors/lasting_structs.txt"


def messages_digest() -> str:
    shapes = {f"{tag} {shape(struct)}" for registry in registries() for tag, struct in registry.tags.items()}
    bodies = [shape(struct) for struct in untagged() if not struct.__module__.startswith(NEVER_SENT)]
    return hashlib.sha256("\n".join(sorted([*shapes, *bodies, *enumerations()])).encode()).hexdigest()[:16]


def test_a_changed_message_has_a_new_revision():
    digest = messages_digest()
    assert DIGESTS.get(REVISION) == digest, (
        f"The messages are not those of revision {max(DIGESTS)}. Set REVISION to {max(DIGESTS) + 1} in "
        f'mesh/records/presence.py, and add `{max(DIGESTS) + 1}: "{digest}"` to DIGESTS in this file.'
    )
    assert max(DIGESTS) == REVISION


def lasting_structs() -> set[type]:
    """Return what is stored, signed or hashed, or read by a machine of another revision."""
    without_tag = (untagged() | coded_without_tag()) - {Whole}  # That one has none because it travels in chunks.
    return with_nested([*without_tag, *OF_EVERY_RELEASE.values()])


def test_lasting_structs_keep_their_bytes():
    tags = {struct: f" ({tag})" for tag, struct in OF_EVERY_RELEASE.items()}
    present = {name_of(struct) + tags.get(struct, ""): fields_of(struct, name_of) for struct in lasting_structs()}
    for line in LASTING.read_text().splitlines():
        name, *recorded = line.split("; ")
        fields = present.get(name)
        advice = f"{name} outlasts a revision. If it was moved, or a migration converts it, edit {LASTING.name}."
        assert fields is not None, advice
        assert fields[: len(recorded)] == recorded, advice
        assert all(field.endswith(" later") for field in fields[len(recorded) :]), f"{name}: append with added_later"
    text = "".join("; ".join([name, *fields]) + "\n" for name, fields in sorted(present.items()))
    if os.environ.get("HIVEMESH_VECTORS") == "write":
        LASTING.write_text(text)
    assert LASTING.read_text() == text, "Record the new fields: run this test with HIVEMESH_VECTORS=write."


def test_other_messages_have_no_field_that_was_added_later():
    found = [
        f"{name_of(struct)}.{field}"
        for struct in (tagged() | untagged()) - lasting_structs()
        for field in fields_of(struct, name_of)
        if field.endswith(" later")
    ]
    assert not found, "Only machines of one revision exchange these, so a plain default will do."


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
