"""Targets of shared projects: the messages, sessions and answers of another person's machine."""

from __future__ import annotations

import json
from functools import partial

from mesh.base.codec import encode
from mesh.base.ports import Member
from node.base.messages.share import (
    SHARE_MESSAGES,
    AskIndex,
    AskSessions,
    AwaitShares,
    Declined,
    Done,
    IndexAnswer,
    SharedSession,
)
from node.cli.shared.sessions.fleet_table import pipe_lines, screen_lines
from node.sessions.share.answer import answer_untrusted
from node.sessions.share.levels import shared_row_untrusted
from node.sessions.status.summary import SessionBody, SubagentBody
from node.sessions.transcripts.transcript_state import Quota
from tests.fuzz.target import Target

SENDER = Member(
    bytes(16), bytes(32), "mini", bytes(16), "ana", False, frozenset({"member"}), "live", None, True, (), None
)
BODY = SessionBody(
    "s1",
    "claude",
    "shop",
    "/shop",
    "main",
    "opus",
    "a title",
    "needs_you",
    1,
    "Bash: make",
    2,
    3,
    4,
    5,
    6,
    7,
    Quota("5h", 8, 9),
    ("died",),
    "task",
    10,
    "hook",
    "Read: a",
    "words",
    (SubagentBody("a", None, "Explore", "look", "working", 11, "Grep: b"),),
    12,
    13,
    True,
)
CITATION = {
    "project": "shop",
    "commit": "c",
    "path": "a.md",
    "blob": "b",
    "lines": [1, 2],
    "bytes": [0, 5],
    "sha256": "d",
}
QUOTE = {
    "id": "i",
    "text": "cents",
    "heading": "Prices",
    "kind": "section",
    "score": 0.5,
    "truncated": False,
    "citation": CITATION,
}
ANSWER = {
    "answers": [QUOTE],
    "closest": [],
    "unknown_words": [],
    "not_indexed": [],
    "took_ms": 1.0,
    "index_commit": "c",
    "stale": None,
    "topics": [],
    "corrections": {"cnets": "cents"},
}
MESSAGES = (
    AskSessions(True),
    SharedSession("cost", b"x"),
    Done(),
    AskIndex("shop", "why?", 5),
    IndexAnswer(b"{}"),
    Declined("limit"),
    AwaitShares((bytes(21),), ()),
)


def take_session(data: bytes) -> None:
    """Every session that is accepted can be printed, without control characters."""
    rows = [shared_row_untrusted(SharedSession("cost", data), SENDER)]
    assert all(map(str.isprintable, [*pipe_lines(rows, 0), *screen_lines(rows, {}, 0, columns=80, colour=False)]))


def take_answer(data: bytes) -> None:
    """Every answer that is accepted is strict JSON in UTF-8."""
    json.dumps(answer_untrusted(data, "shop", 5), allow_nan=False, ensure_ascii=False).encode()


SHARE = {
    "node.sessions.share.levels.shared_row_untrusted": Target(take_session, (encode(BODY),)),
    "node.sessions.share.answer.answer_untrusted": Target(take_answer, (json.dumps(ANSWER).encode(),)),
    "mesh.base.codec.Registry.decode_untrusted share": Target(
        partial(SHARE_MESSAGES.decode_untrusted, bytes_max=60_000), tuple(map(SHARE_MESSAGES.encode, MESSAGES))
    ),
}
