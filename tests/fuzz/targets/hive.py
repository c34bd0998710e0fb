"""The targets of the hive. Whatever comes in is in range, holds no secret that our rules know, and raises no other
error.
"""

from __future__ import annotations

import cbor2
from hypothesis import strategies as st

from hive.knowledge.count_decisions import Evidence, OwnUnit, evidence_untrusted, finding_untrusted, with_evidence
from hive.knowledge.lessons import Contribution, Viewpoint, fold
from hive.knowledge.marks import Acceptance, Forgetting, MarkPage, decode_marks_untrusted
from hive.redaction.redact import contains_secret, redact
from hive.shell.pattern import matches, pattern_of, pattern_problem
from hive.unit import CATEGORIES, Finding, Observation, Unit, decode_unit_untrusted, topic_problem
from mesh.base.codec import Malformed, encode
from mesh.base.names import NodeId, OwnerId
from tests.fuzz.target import Target

NOW_MS = 1_800_000_000_000
scalars = st.none() | st.booleans() | st.integers() | st.floats() | st.text(max_size=20) | st.binary(max_size=20)
trees = st.recursive(
    scalars, lambda inner: st.lists(inner, max_size=4) | st.dictionaries(scalars, inner, max_size=2), max_leaves=8
)
GOOD = Unit("global", "permission", "Bash", "pytest *", "deny", 1, 2, NOW_MS, "x")
FIELDS = [getattr(GOOD, name) for name in GOOD.__dataclass_fields__]


@st.composite
def bodies(draw: st.DrawFn) -> bytes:
    """Random CBOR, and units with one or two fields replaced by anything."""
    choice = draw(st.integers(0, 2))
    if choice == 0:
        return cbor2.dumps(draw(trees))
    fields = list(FIELDS)
    for _ in range(choice):
        fields[draw(st.integers(0, len(fields) - 1))] = draw(trees)
    return cbor2.dumps(fields)


def take_unit(data: bytes) -> None:
    """Units come in sound or not at all, and combining them never raises, whatever their versions."""
    for version in (0, NOW_MS << 16, (1 << 63) - 1):
        try:
            unit = decode_unit_untrusted(data, version >> 16)
        except Malformed:
            continue
        assert topic_problem(unit.topic) is None
        found = Contribution(NodeId(b"m" * 16), OwnerId(b"o" * 16), b"r" * 32, unit)
        for now_ms in (0, NOW_MS, 1 << 60):
            lesson = fold([found], Viewpoint(OwnerId(b"o" * 16), now_ms, lambda owner: "o"))
            assert lesson is not None
            assert abs(lesson.score) <= 5


def take_marks(data: bytes) -> None:
    try:
        page = decode_marks_untrusted(data, NOW_MS)
    except Malformed:
        return
    assert all(max(mark.generation, mark.before_ms) <= NOW_MS + 600_000 for mark in page.forgettings)
    assert decode_marks_untrusted(encode(page), NOW_MS) == page


TEXTS = st.text(st.characters(), max_size=60) | st.sampled_from(
    [
        "Bash",
        "Edit",
        "app",
        "git push -f",
        "ghp_" + "a1B2" * 9,
        "password=hunter2",
        "https://a:b@c.dev/",
        "cat <<EOF\n$(",
        "'",
        "/home/a/x.py",
    ]
)
SEPARATOR = "\x1f"


def written(observation: Observation) -> bytes:
    fields = [
        observation.agent,
        observation.session,
        observation.project,
        observation.tool,
        observation.subject,
        observation.folder,
        observation.verdict,
    ]
    return SEPARATOR.join([*fields, str(observation.at_ms), observation.source_id.hex()]).encode("utf-8", "replace")


def read(data: bytes) -> Observation:
    """An observation from nine texts; what is missing is empty."""
    texts = [*data.decode("utf-8", "replace").split(SEPARATOR), *[""] * 9][:9]
    at_ms = int(texts[7]) if texts[7].isascii() and texts[7].removeprefix("-").isdigit() and len(texts[7]) < 30 else 0
    source = texts[8].encode()[:32]
    return Observation(
        source_id=bytes.fromhex(texts[8])
        if len(texts[8]) == 32 and all(c in "0123456789abcdef" for c in texts[8])
        else source,
        agent=texts[0],
        session=texts[1],
        project=texts[2],
        tool=texts[3],
        subject=texts[4],
        folder=texts[5],
        verdict=texts[6],
        at_ms=at_ms,
    )


def take_observation(data: bytes) -> None:
    """Observations become clean evidence or nothing; what is clean travels and comes back as it was."""
    seen = read(data)
    check_evidence(evidence_untrusted(seen, NOW_MS))
    category = CATEGORIES[seen.at_ms % len(CATEGORIES)]
    finding = Finding(
        seen.source_id,
        category,
        seen.project,
        seen.at_ms,
        seen.tool,
        seen.subject,
        seen.session,
        (seen.folder,),
        language=seen.agent,
    )
    check_evidence(finding_untrusted(finding, NOW_MS))


def check_evidence(piece: Evidence | None) -> None:
    if piece is None:
        return
    for text in (
        piece.agent,
        piece.session,
        piece.subject,
        piece.topic.scope,
        piece.topic.tool,
        piece.topic.pattern,
        piece.text,
        *piece.files,
    ):
        assert not contains_secret(text)
        assert redact(text) == text
    unit = with_evidence(OwnUnit(piece.topic), piece).unit
    assert decode_unit_untrusted(encode(unit), NOW_MS) == unit


def take_pattern(data: bytes) -> None:
    """Patterns and subjects of anybody are judged; what matches has a pattern, and always the same one."""
    pattern, tool, subject, folder = [*data.decode("utf-8", "replace").split(SEPARATOR), "", "", ""][:4]
    made = pattern_of(tool, subject, folder=folder)
    assert made is None or made == pattern_of(tool, subject, folder=folder)
    if matches(pattern, tool, subject, folder=folder):
        assert made is not None
    pattern_problem(tool, pattern)


OBSERVATIONS = st.builds(
    Observation,
    source_id=st.binary(min_size=16, max_size=16),
    agent=TEXTS,
    session=TEXTS,
    project=TEXTS,
    tool=TEXTS,
    subject=TEXTS,
    folder=TEXTS,
    verdict=st.sampled_from(["approve", "deny", "ask"]),
    at_ms=st.integers(-(2**70), 2**70),
).map(written)
SEEN = Observation(
    source_id=b"s" * 16,
    agent="claude",
    session="abc",
    project="app",
    tool="Bash",
    subject="pytest -q tests",
    folder="/home/a/app",
    verdict="approve",
    at_ms=NOW_MS,
)

HIVE = {
    "hive.unit.decode_unit_untrusted": Target(take_unit, (encode(GOOD),), near=bodies()),
    "hive.knowledge.marks.decode_marks_untrusted": Target(
        take_marks,
        (encode(MarkPage((Forgetting(b"k" * 16, 1, NOW_MS),), (Acceptance(b"k" * 16, b"c" * 32, NOW_MS),))),),
        near=bodies(),
    ),
    "hive.knowledge.count_decisions.evidence_untrusted": Target(
        take_observation, (written(SEEN),), ("hive.knowledge.count_decisions.finding_untrusted",), near=OBSERVATIONS
    ),
    "hive.shell.pattern.matches": Target(
        take_pattern,
        (SEPARATOR.join(["pytest *", "Bash", "pytest -q", "/home/a"]).encode(),),
        near=st.lists(TEXTS, max_size=4).map(SEPARATOR.join).map(lambda text: text.encode("utf-8", "replace")),
    ),
}
