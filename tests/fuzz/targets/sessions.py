"""The targets of what other programs of this machine, and callers of its socket, write."""

from __future__ import annotations

import json
import math
from functools import partial

import trio
from hypothesis import strategies as st

from mesh.base.codec import encode
from mesh.base.names import NodeId, OwnerId
from mesh.base.ports import CHANNEL_MESSAGE_BYTES_MAX, Entry
from node.base.agents.claude import transcript as claude
from node.base.agents.claude.records import load_record_untrusted
from node.base.agents.formats import sessions_of
from node.base.agents.opencode import transcript as opencode
from node.base.agents.registry import NAMES
from node.base.agents.transcript import BadLine, load_object_untrusted, salvage
from node.base.messages.search import SEARCH_MESSAGES, Counts, SearchEnd
from node.base.operations.call import parse_request_untrusted, post_signal_untrusted
from node.sessions.publishing.session_records import remote_bodies_untrusted
from node.sessions.search.ranking import added, score
from node.sessions.status.summary import SessionBody, body_untrusted, fleet_row
from node.sessions.transcripts.transcript_state import TranscriptReducer
from tests.fuzz.target import Target
from tests.support.fakes.transcripts import Claude, Codex, process_note
from tests.support.homes import RECORDED

FORMATS = {name: sessions_of(name) for name in NAMES if sessions_of(name).roots}
PARSERS = {agent: form.parse for agent, form in FORMATS.items()}


def real_lines() -> dict[str, list[str]]:
    one = Claude("s")
    one.prompt()
    one.approved(one.call())
    one.denied(one.call("Edit", {"file_path": "/x"}))
    one.limited()
    one.failed()
    one.title("t")
    one.attachment()
    one.ended()
    two = Codex("a")
    two.start()
    call_id = two.call("make", escalated=True)
    two.usage(10, 1)
    two.token_count(10, 1, 0, {"primary": {"used_percent": 3, "window_minutes": 300, "resets_at": 1_796_000_000}})
    two.ran(call_id)
    two.aborted(call_id)
    two.ended()
    copilot = max(RECORDED.glob("copilot/**/events.jsonl")).read_text().splitlines()[:12]
    gemini = min(RECORDED.glob("gemini/**/session-*.jsonl")).read_text().splitlines()[:9]
    pi = min(RECORDED.glob("pi/**/*.jsonl")).read_text().splitlines()
    return {"claude": one.lines, "codex": two.lines, "gemini": gemini, "copilot": copilot, "pi": pi}


LINES = real_lines()
JSON = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats() | st.text(max_size=20),
    lambda inner: st.lists(inner, max_size=4) | st.dictionaries(st.text(max_size=10), inner, max_size=4),
    max_leaves=10,
)


def take_line(agent: str, reducer: TranscriptReducer, line: bytes) -> None:
    """Read a line as the watcher does: parse, salvage, apply, freeze."""
    try:
        rows = PARSERS[agent](line)
    except BadLine:
        for part in salvage(line):
            try:
                PARSERS[agent](part)
            except BadLine:
                continue
        return
    for row in rows:
        reducer.apply(row)
        reducer.counts(row)


def take_transcript(agent: str, data: bytes) -> None:
    reducer = TranscriptReducer(agent)
    for line in data.split(b"\n"):
        take_line(agent, reducer, line)
    encode(reducer.freeze(lambda text: text))


def places(value: object, path: tuple[object, ...] = ()):
    yield path
    if isinstance(value, dict):
        for key, inner in value.items():
            yield from places(inner, (*path, key))
    if isinstance(value, list):
        for index, inner in enumerate(value):
            yield from places(inner, (*path, index))


@st.composite
def transcripts(draw: st.DrawFn, agent: str) -> bytes:
    """A real transcript with any value anywhere in one of its records, which stands anywhere."""
    row = json.loads(draw(st.sampled_from(LINES[agent])))
    *way, last = draw(st.sampled_from([path for path in places(row) if path]))
    holder = row
    for step in way:
        holder = holder[step]
    holder[last] = draw(JSON)
    lines = list(LINES[agent])
    lines.insert(draw(st.integers(0, len(lines))), json.dumps(row, separators=(",", ":")))
    return "\n".join(lines).encode("utf-8", "surrogatepass")


def transcript(agent: str) -> Target:
    return Target(partial(take_transcript, agent), ("\n".join(LINES[agent]).encode(),), near=transcripts(agent))


NOTE = process_note(1, "s", "1")
NOTES = st.tuples(st.sampled_from(sorted(NOTE)), JSON).map(lambda pair: json.dumps(NOTE | dict([pair])).encode())

BODY = SessionBody(
    "s",
    "claude",
    "shop",
    "/srv",
    "main",
    "m",
    "a title",
    "working",
    1,
    None,
    1,
    2,
    3,
    4,
    5,
    50,
    None,
    ("stuck",),
    None,
    1_800_000_000_000,
)


def take_body(data: bytes) -> None:
    fleet_row(body_untrusted(data), node="n", node_name="m", heard_ms=0, stale=True, now_ms=0)


class Clear:
    """Seals nothing."""

    def seal(self, plain: bytes) -> bytes:
        return plain

    def unseal(self, body: bytes, author: NodeId) -> bytes | None:
        return body or None


def take_bodies(data: bytes) -> None:
    """What is unsound is passed over, and what stands beside it is not."""

    def entry(body: bytes) -> Entry:
        return Entry(NodeId(b"m" * 16), OwnerId(b"o" * 16), 32, b"k", 1, b"r" * 32, body, 0)

    found = remote_bodies_untrusted([entry(data), entry(encode(BODY))], NodeId(b"x" * 16), Clear())
    assert found[-1][1] == BODY
    assert len(found) <= 2


def take_signal(data: bytes) -> None:
    post, waiting = trio.open_memory_channel[str](1)
    with post, waiting:
        post_signal_untrusted(data, post)
        if waiting.statistics().current_buffer_used:
            assert len(waiting.receive_nowait()) > 0


def take_message(data: bytes) -> None:
    message, *parts = data.split(b"\n")
    reducer = TranscriptReducer("opencode")
    for kind in ("", "assistant", "user", "idle", "compaction"):
        for row in opencode.parse_message_untrusted("m", message, parts, copied=False, kind=kind).rows:
            reducer.apply(row)
    encode(reducer.freeze(str))


def sidecar(agent: str, valid: bytes) -> Target:
    return Target(lambda data: FORMATS[agent].parse_sidecar(data, "s"), (valid,))


MESSAGE = (
    b'{"role":"assistant","cost":0.1,"tokens":{"input":3,"output":2},"modelID":"m","time":{"created":1,"completed":2},"finish":"stop"}\n'
    b'{"type":"tool","tool":"write","callID":"c","state":{"status":"completed","input":{"filePath":"a"},"time":{"start":1,"end":2}}}'
)


def take_totals(data: bytes) -> None:
    message = SEARCH_MESSAGES.decode_untrusted(data, bytes_max=CHANNEL_MESSAGE_BYTES_MAX)
    if isinstance(message, SearchEnd):
        assert math.isfinite(score(message.totals, added([message.totals])))


SESSIONS = {
    "mesh.base.codec.Registry.decode_untrusted search": Target(
        take_totals, (SEARCH_MESSAGES.encode(SearchEnd(None, 0, False, Counts(2, 9, (1, 2)))),)
    ),
    "node.base.agents.copilot.transcript.parse_line_untrusted": transcript("copilot"),
    "node.base.agents.copilot.transcript.parse_sidecar_untrusted": sidecar("copilot", b'name: "a"\nuser_named: true'),
    "node.base.agents.gemini.transcript.parse_line_untrusted": transcript("gemini"),
    "node.base.agents.pi.transcript.parse_line_untrusted": transcript("pi"),
    "node.base.agents.opencode.transcript.parse_message_untrusted": Target(take_message, (MESSAGE,)),
    "node.base.agents.claude.records.load_record_untrusted": Target(
        load_record_untrusted, tuple(map(str.encode, LINES["claude"]))
    ),
    "node.base.agents.claude.transcript.parse_sidecar_untrusted": sidecar(
        "claude", b'{"description":"d","parentAgentId":"a","finished":true}'
    ),
    "node.base.agents.codex.transcript.parse_sidecar_untrusted": sidecar("codex", b'{"id":"s","thread_name":"t"}\n'),
    "node.base.agents.gemini.transcript.parse_sidecar_untrusted": sidecar("gemini", b"/srv/demo"),
    "node.base.agents.claude.transcript.parse_line_untrusted": transcript("claude"),
    "node.base.agents.codex.transcript.parse_line_untrusted": transcript("codex"),
    "node.base.agents.claude.transcript.parse_typed_untrusted": Target(
        claude.parse_typed_untrusted,
        (b'{"message":{"content":"a"},"origin":{"kind":"human"},"promptSource":"queued","sentAtMs":1}',),
    ),
    "node.base.agents.claude.transcript.parse_note_untrusted": Target(
        claude.parse_note_untrusted, (json.dumps(NOTE).encode(),), near=NOTES
    ),
    "node.base.agents.transcript.load_object_untrusted": Target(load_object_untrusted, (b'{"type":"user"}',)),
    "node.sessions.status.summary.body_untrusted": Target(take_body, (encode(BODY),)),
    "node.sessions.publishing.session_records.remote_bodies_untrusted": Target(take_bodies, (encode(BODY),)),
    "node.base.operations.call.parse_request_untrusted": Target(
        parse_request_untrusted, (b'{"v":1,"verb":"echo","args":{"a":[1]}}',)
    ),
    "node.base.operations.call.post_signal_untrusted": Target(take_signal, (b'{"signal":"cancel"}',)),
}
