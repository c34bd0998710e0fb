"""The targets of runs: what a task's other side says, and the trees it sends."""

from __future__ import annotations

import hashlib
import json
import os
import tempfile
from contextlib import suppress
from functools import cache
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import trio
from hypothesis import strategies as st

from mesh.base.clock import read_clock
from mesh.base.codec import encode
from mesh.base.crypto import Context, SigningKey
from mesh.base.db import Database
from mesh.base.errors import PeerFault
from mesh.base.names import MeshId, NodeId, TaskId, node_id
from mesh.link.address import Address
from node.base.agents.api_usage import UsageMeter
from node.base.agents.catalog import TASK_AGENTS
from node.base.agents.event_stream import EventParser
from node.base.agents.pricing import PRICES
from node.base.config.egress_rules import read_head_untrusted
from node.base.git.command import Git
from node.base.git.index import changed_index, parse_entries_untrusted
from node.base.git.join_files import parse_manifest_untrusted
from node.base.git.state_commit import parse_state_untrusted
from node.base.git.tree_check import measure, parse_tree_untrusted
from node.base.git.unpack import _read_trees_untrusted, take_tree_untrusted
from node.base.journal import store as journal_store
from node.base.journal.journal import Journal
from node.base.messages.agents import AgentSpec
from node.base.messages.git_state import Branch, CheckoutState, GitState
from node.base.messages.large_files import FilePart, Manifest, SplitFile
from node.base.messages.tasks import TASK_MESSAGES, Answer, AnswerBody, Offer, OfferBody, Output, OutputGap, TaskSpec
from node.base.messages.transfer import ResultChunk
from node.base.system.open_at import open_folder
from node.inbox.inbox import Inbox
from node.tasks.agent.monitor import AgentAccount
from node.tasks.agent.prompt_format import encode_answer, question_body, read_question_untrusted
from node.tasks.executor.credential_proxy import read_request_untrusted
from node.tasks.executor.output_log import FRAME_BYTES_MAX, SEGMENTS_MAX, LogWriter
from node.tasks.executor.upstream_proxy import proxied_request_untrusted
from node.tasks.requester.receive_output import OutputReceiver, ResultDownload
from node.tasks.state.artifact_archive import Archive, BadArchive, encode_entry, read_archive_untrusted
from node.tasks.state.result import note_of, read_result_head_untrusted
from node.tasks.state.task import WORKED, Key, Task
from node.tasks.worker.server import read_offer_untrusted
from tests.fuzz.fixed import folder
from tests.fuzz.target import OPEN, Target, chunked, chunks_of
from tests.integration.node.base.git.test_unpack import BLOB, COMMIT, TREE, commit_of, line, object_id, pack_of
from tests.unit.node.base.agents.test_event_stream import CLAUDE, CODEX

MESH = MeshId(b"mesh-of-the-fuzz")
KEY = SigningKey(b"k" * 32)
ME = NodeId(b"w" * 16)
SOUND = encode(
    OfferBody(b"t" * 16, 1, node_id(KEY.public), ME, TaskSpec(1, (b"make", b"x"), "p", None, None, 60), 1, 2)
)


def take_offer(data: bytes) -> None:
    """Even a member that signs whatever it likes is held to its own name, and to a command that could run."""
    body = read_offer_untrusted(
        Offer(data, KEY.sign(Context.OFFER, MESH, data)), MESH, node_id(KEY.public), KEY.public, ME
    )
    assert (body.requester, body.worker) == (node_id(KEY.public), ME)
    assert body.spec.argv[0]


def take_signed(data: bytes) -> None:
    """Behind sixty-four bytes of signature, no changed byte of an offer goes unnoticed."""
    read_offer_untrusted(Offer(data[64:], data[:64].ljust(64)), MESH, node_id(KEY.public), KEY.public, ME)
    assert data[:64] == KEY.sign(Context.OFFER, MESH, data[64:])  # The corpus has other offers that this key signed.


@cache
def inbox() -> Inbox:
    """Make the inbox of a machine where nothing is asked for."""
    database = Database(folder("tasks") / "journal.db", journal_store.SCHEMA, durable=False)
    OPEN.callback(database.close)
    member = SimpleNamespace(node=ME, public_key=KEY.public, mine=True)
    part: Any = SimpleNamespace(member=lambda node: member if node == node_id(KEY.public) else None, me=member)
    return Inbox(
        directory=part,
        records=part,
        sealer=part,
        channels=part,
        signing_key=KEY,
        mesh=MESH,
        journal=Journal(database, read_clock),
        clock=read_clock,
        answer_from=tuple,
    )


def take_answer(data: bytes) -> None:
    """Nobody asked, so nothing is decided, whoever signed."""

    async def main() -> None:
        for peer in (node_id(KEY.public), ME):
            assert (await inbox().take_untrusted(Answer(data, bytes(64)), peer)).reason == "signature"
        reply = await inbox().take_untrusted(Answer(data, KEY.sign(Context.ANSWER, MESH, data)), node_id(KEY.public))
        assert (reply.taken, reply.reason) in ((False, "unknown"), (False, "wrong_machine"))

    trio.run(main)


# Trees ----------------------------------------------------------------------------------------------------------


def take_tree(data: bytes) -> None:
    entries = parse_tree_untrusted(data, id_bytes=20)
    measure(b"r", {b"r": entries}, {entry.object_id: 1 for entry in entries})
    assert all(b"/" not in entry.name and entry.name not in (b"", b".", b"..", b".git") for entry in entries)


ENTRIES = b"? new\0N 100644 %s 0\tdir/a\0" % (b"a" * 40)
CHECKOUTS = tuple(CheckoutState(path, "b" * 40, Branch(b"refs/heads/main"), ENTRIES) for path in (b"", b"vendor/lib"))


def take_entries(data: bytes) -> None:
    changes = parse_entries_untrusted(data, id_chars=40)
    changed_index([], changes, id_bytes=20)
    assert all({b"", b"..", b".git"}.isdisjoint(path.split(b"/")) for path in changes)


def take_state(data: bytes) -> None:
    for checkout in parse_state_untrusted(data, id_chars=40).checkouts[1:]:
        assert {b"", b"..", b".git"}.isdisjoint(checkout.path.split(b"/"))
        assert b"\n" not in checkout.branch.ref


def take_proxied_request(data: bytes) -> None:
    head, _ = proxied_request_untrusted(read_head_untrusted(data), Address("checked.example", 80))
    assert head.split(b" ")[1].startswith(b"http://checked.example/")
    assert head.splitlines() == head.split(b"\r\n")[:-1]
    assert all(head.splitlines())


def said_of(bodies: list[bytes]) -> bytes:
    """What git says about trees."""
    return b"".join(
        hashlib.sha1(body).hexdigest().encode() + b" tree %d\n" % len(body) + body + b"\n" for body in bodies
    )


def take_trees(data: bytes) -> None:
    trees = _read_trees_untrusted(data, 20)
    assert all(entry.name for entries in trees.values() for entry in entries)


LINES = st.builds(
    line,
    st.sampled_from([b"100644", b"100755", b"40000", b"120000", b"160000", b"0", b""]),
    st.one_of(st.binary(max_size=20), st.sampled_from([b".git", b"..", b"git~1", b"a"])),
    st.binary(min_size=20, max_size=20),
)
TREES = st.lists(LINES, max_size=6).map(b"".join)
ONE = line(b"100644", b"a.txt", object_id(BLOB, b"one\n"))
HEAD = commit_of(ONE)
PACK = pack_of((COMMIT, HEAD), (TREE, ONE), (BLOB, b"one\n"))
GIT = Git(os.environ, time_limit_s=60, trusted_home=False)


async def _chunks(data: bytes):
    for at in range(0, len(data), 50):
        yield data[at : at + 50]


def take_pack(data: bytes) -> None:
    """Whatever comes as a pack, nothing is laid out and nothing runs."""
    with tempfile.TemporaryDirectory() as place:
        trio.run(take_tree_untrusted, GIT, Path(place), object_id(COMMIT, HEAD).hex(), _chunks(data))
        assert not (Path(place) / "tree").exists()


# Output ---------------------------------------------------------------------------------------------------------


def take_output(data: bytes) -> None:
    """Whatever a worker sends is stored in few files, never goes back, and a fault stores nothing."""
    with tempfile.TemporaryDirectory() as place:
        at = open_folder(place)
        log = LogWriter(at, 17 * FRAME_BYTES_MAX)
        receiver = OutputReceiver(log)
        try:
            for piece in chunks_of(data):
                message = TASK_MESSAGES.decode_untrusted(piece, bytes_max=60_000)
                if isinstance(message, Output | OutputGap):
                    before = log.end
                    try:
                        receiver.take_untrusted(message)
                    except PeerFault:
                        assert log.end == before
                        raise
                    assert log.end >= before
        finally:
            log.close()
            os.close(at)
            kept = Path(place) / "log"
            assert not kept.exists() or len(os.listdir(kept)) <= SEGMENTS_MAX


PIECES = st.one_of(
    st.builds(Output, st.integers(0, 300), st.sampled_from([1, 2]), st.binary(min_size=1, max_size=40)),
    st.builds(OutputGap, st.integers(0, 300), st.integers(0, 1 << 50)),
).map(TASK_MESSAGES.encode)

PARTS = st.builds(ResultChunk, st.integers(0, 60), st.binary(min_size=1, max_size=40)).map(TASK_MESSAGES.encode)


def take_step_files(data: bytes) -> None:
    """Whatever a worker sends as a result is appended or refused, and what is stored is never written over."""
    with tempfile.TemporaryDirectory() as place:
        at = open_folder(place)
        download = ResultDownload(at)
        stored = b""
        try:
            for piece in chunks_of(data):
                message = TASK_MESSAGES.decode_untrusted(piece, bytes_max=60_000)
                if isinstance(message, ResultChunk):
                    trio.run(download.take_untrusted, message)
                    found = (Path(place) / "result").read_bytes()
                    assert (found[: len(stored)], len(found)) == (stored, download.end)
                    stored = found
        finally:
            download.close()
            os.close(at)


RESULT_HEAD = b"hivemesh-result 1\ntip %s\nartifacts %s\nleft files\nunmatched 2\n\nPACK" % (b"ab" * 20, b"cd" * 20)


def take_result_head(data: bytes) -> None:
    """Whatever a result says of itself, ids are ids, and only what it may say is told to a person."""
    head = read_result_head_untrusted(data, id_chars=40)
    assert all(not one or (len(one) == 40 and int(one, 16) >= 0) for one in (head.tip, head.artifacts))
    assert note_of(head).isprintable()


ARCHIVE = encode_entry(b"out/a", b"one", False) + encode_entry(b"out/b/c", b"", True, True, 7)


def take_archive(data: bytes) -> None:
    """Whatever an archive says, each file lies in it and stays in its tree."""
    with tempfile.TemporaryFile(buffering=0) as file, suppress(BadArchive):
        file.write(data)
        for path, archived in read_archive_untrusted(Archive(os.dup(file.fileno()))):
            assert {b"", b"..", b".git"}.isdisjoint(path.split(b"/"))
            assert archived.offset + archived.size_bytes <= len(data)


def take_head(data: bytes) -> None:
    """Whatever a task asks its proxy for, a port is a port, and what is sent on has one head with one end."""
    wanted = read_head_untrusted(data)
    assert 1 <= wanted.port <= 65535
    assert wanted.host
    assert not wanted.head or wanted.head.count(b"\r\n\r\n") >= 1


_RECORDED = [
    line
    for path in sorted(Path(__file__).parents[2].glob("support/vectors/tasks/*.jsonl"))
    for line in path.read_bytes().splitlines(keepends=True)[-4:]
]


def take_telling(data: bytes) -> None:
    """Whatever an agent writes, its account can be kept and sent."""
    for agent in TASK_AGENTS:
        account = AgentAccount(PRICES)
        account.take(EventParser(agent).take_untrusted(data))
        encode(account.report)
        assert account.final_state(0)[0] in ("done", "failed")


def take_question(data: bytes) -> None:
    """Whatever a task writes for its agent, a person sees plain text, and a record holds it."""
    question = read_question_untrusted(data, "1-2", ASKING)
    assert question.command.isprintable()
    encode(question_body(question, ASKING, "laptop", 5))
    assert json.loads(encode_answer(question, True, "Yes."))["hookSpecificOutput"]["decision"]["behavior"] == "allow"


ASKING = Task(
    Key(WORKED, ME, TaskId(b"t" * 16), 1),
    ME,
    TaskSpec(2, (), "shop", None, None, 60, agent=AgentSpec("claude", "x")),
    0,
    "running",
    5,
)


def take_lent_request(data: bytes) -> None:
    """Whatever a task asks for with a lent key, only what agents ask their models for gets through, in one piece."""
    request = read_request_untrusted(data, "/x")
    assert request.path.partition("?")[0].startswith("/x/")
    assert 0 <= request.body_bytes < 1 << 40
    assert not any("\r" in text or "\n" in text for pair in request.headers for text in pair)


def take_answer_of_models(data: bytes) -> None:
    tally = UsageMeter(PRICES, 5)
    count = tally.begin()
    count.take_untrusted(data)
    tally.add(count)
    assert tally.spent_micro >= 0


WANTS_TO_KNOW = (
    b'{"tool_name":"AskUserQuestion","tool_input":{"questions":[{"question":"Which?","options":[{"label":"This"}]}]}}'
)
TOLD = [json.dumps(record).encode() + b"\n" for record in (*CLAUDE, *CODEX)]

TASKS = {
    "node.tasks.agent.prompt_format.read_question_untrusted": Target(
        take_question, (b'{"tool_name":"Bash","tool_input":{"command":"make"}}', WANTS_TO_KNOW)
    ),
    "node.tasks.executor.credential_proxy.read_request_untrusted": Target(
        take_lent_request, (b"POST /x/v1/messages HTTP/1.1\r\nContent-Length: 5\r\nx-api-key: a\r\n\r\n",)
    ),
    "node.base.agents.api_usage.ReplyCounter.take_untrusted": Target(
        take_answer_of_models, (b'data: {"message":{"model":"m","usage":{"input_tokens":5}}}\n',)
    ),
    "node.base.agents.event_stream.EventParser.take_untrusted": Target(
        take_telling, (*TOLD, *_RECORDED), near=st.lists(st.sampled_from(TOLD), max_size=9).map(b"".join)
    ),
    "node.base.config.egress_rules.read_head_untrusted": Target(
        take_head,
        (b"CONNECT pypi.org:443 HTTP/1.1\r\nHost: x\r\n\r\n", b"GET http://x.org/a HTTP/1.1\r\nHost: x.org\r\n\r\n"),
    ),
    "node.tasks.worker.server.read_offer_untrusted": Target(take_offer, (SOUND,)),
    "node.tasks.worker.server.read_offer_untrusted signed": Target(
        take_signed, (KEY.sign(Context.OFFER, MESH, SOUND) + SOUND,)
    ),
    "node.inbox.inbox.Inbox.take_untrusted": Target(
        take_answer, (encode(AnswerBody(ME, b"r" * 16, b"d" * 32, 1, 2_000)),)
    ),
    "node.base.git.index.parse_entries_untrusted": Target(take_entries, (ENTRIES,)),
    "node.base.git.join_files.parse_manifest_untrusted": Target(
        lambda data: parse_manifest_untrusted(data, id_chars=40),
        (encode(Manifest((SplitFile(b"data/rows.csv", False, bytes(20), (FilePart(bytes(20), 7, 9),)),))),),
    ),
    "node.base.git.state_commit.parse_state_untrusted": Target(take_state, (encode(GitState(CHECKOUTS)),)),
    "node.tasks.executor.upstream_proxy.proxied_request_untrusted": Target(
        take_proxied_request, (b"POST http://x.org/a HTTP/1.1\r\nHost: x.org\r\nContent-Length: 2\r\n\r\n",)
    ),
    "node.base.git.tree_check.parse_tree_untrusted": Target(take_tree, (ONE,), near=TREES),
    "node.base.git.unpack._read_trees_untrusted": Target(
        take_trees, (said_of([ONE, b""]),), near=st.lists(TREES, max_size=4).map(said_of)
    ),
    "node.base.git.unpack.take_tree_untrusted": Target(take_pack, (PACK,), rounds=4),
    "node.tasks.requester.receive_output.OutputReceiver.take_untrusted": Target(
        take_output,
        (chunked([TASK_MESSAGES.encode(Output(0, 1, b"out")), TASK_MESSAGES.encode(OutputGap(3, 9))]),),
        near=st.lists(PIECES, max_size=60).map(chunked),
        rounds=30,
    ),
    "node.tasks.requester.receive_output.ResultDownload.take_untrusted": Target(
        take_step_files,
        (
            chunked(
                [TASK_MESSAGES.encode(ResultChunk(0, b"head")), TASK_MESSAGES.encode(ResultChunk(2, b"ad and more"))]
            ),
        ),
        near=st.lists(PARTS, max_size=20).map(chunked),
        rounds=30,
    ),
    "node.tasks.state.artifact_archive.read_archive_untrusted": Target(take_archive, (ARCHIVE,)),
    "node.tasks.state.result.read_result_head_untrusted": Target(
        take_result_head, (RESULT_HEAD, b"hivemesh-result 1\nfault size\n\n")
    ),
}
