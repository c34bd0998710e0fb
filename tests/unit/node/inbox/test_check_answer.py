"""Tests of the rules for answers: who may answer, what an answer is bound to, and how a request is shown."""

from __future__ import annotations

import dataclasses
import itertools

import pytest
from hypothesis import given
from hypothesis import strategies as st

from mesh.base.codec import encode
from mesh.base.names import NodeId, OwnerId, TaskId
from mesh.base.ports import Member
from mesh.base.printable import escaped_exactly
from node.base.config.policy_rules import TaskCaps, read_line
from node.base.messages.agents import AgentSpec
from node.base.messages.tasks import AnswerBody, TaskSpec, WaitingBody
from node.inbox.check_answer import may_answer
from node.tasks.state.approval_request import ask_digest, check_answer, command_line, policy_line, waiting_body
from node.tasks.state.task import WORKED, Key, Task


def member(node: bytes, *, mine: bool = True, roles: tuple[str, ...] = ("member",), state: str = "live") -> Member:
    return Member(
        NodeId(node), b"k" * 32, "x", OwnerId(b"o" * 16), "Ana", mine, frozenset(roles), state, 1, True, (), None
    )


ME, REQUESTER = NodeId(b"w" * 16), NodeId(b"q" * 16)
TASK = Task(
    Key(WORKED, REQUESTER, TaskId(b"t" * 16), 1),
    ME,
    TaskSpec(1, (b"make", b"test"), "shop", None, "ab" * 20, 60),
    "asking",
    5,
    request=b"r" * 16,
)
DIGEST = ask_digest(TASK, sandbox="none", output_bytes_max=10)
WAITING = waiting_body(TASK, DIGEST, requester=member(b"q" * 16), worker="mini", sandbox="none", since_ms=7)
ANSWER = AnswerBody(ME, b"r" * 16, DIGEST, 1, 1_000_000 + 300_000)


def judge(answer: AnswerBody = ANSWER, *, remote: bool = True, waiting: WaitingBody = WAITING) -> str | None:
    rejected = check_answer(answer, waiting, remote=remote, now_ms=1_000_000)
    return rejected.reason if rejected else None


def test_only_permitted_machines_may_answer():
    """Role x owner x requester or other machine x state."""
    roles = [("member",), ("viewer",), ("worker",), ("relay",), ()]
    nodes = [b"q" * 16, b"o" * 16]
    legal = [
        (role, mine, node, state)
        for role, mine, node, state in itertools.product(
            roles, (True, False), nodes, ["live", "stale", "expelled", "expired"]
        )
        if may_answer(member(ME), member(node, mine=mine, roles=role, state=state), REQUESTER) is None
    ]
    assert legal == [(("member",), True, b"o" * 16, "live"), (("member",), True, b"o" * 16, "stale")]
    assert may_answer(member(ME), None, REQUESTER) is not None


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        ({}, None),
        ({"digest": b"x" * 32}, "changed"),
        ({"expires_ms": 999_999}, "expired"),
        ({"expires_ms": 1_000_000 + 600_000 + 60_001}, "expired"),
    ],
)
def test_an_answer_is_bound_to_the_shown_request_and_its_time(change: dict[str, object], reason: str | None):
    assert judge(dataclasses.replace(ANSWER, **change)) == reason  # type: ignore[arg-type]


def test_a_shortened_request_can_only_be_denied_on_other_machines():
    long = dataclasses.replace(TASK, spec=dataclasses.replace(TASK.spec, argv=(b"echo", b"x" * 5_000)))
    body = waiting_body(long, DIGEST, requester=member(b"q" * 16), worker="mini", sandbox="none", since_ms=7)
    assert not body.complete
    assert len(encode(body)) <= 2_048
    assert judge(waiting=body) == "incomplete"
    assert judge(dataclasses.replace(ANSWER, decision=2), waiting=body) is None
    assert judge(waiting=body, remote=False) is None


@pytest.mark.parametrize(
    "changed",
    [
        dataclasses.replace(TASK, spec=dataclasses.replace(TASK.spec, argv=(b"make", b"test", b"x"))),
        dataclasses.replace(TASK, spec=dataclasses.replace(TASK.spec, argv=(b"make test",))),
        dataclasses.replace(TASK, spec=dataclasses.replace(TASK.spec, tree="cd" * 20)),
        dataclasses.replace(TASK, spec=dataclasses.replace(TASK.spec, timeout_s=61)),
        dataclasses.replace(TASK, spec=dataclasses.replace(TASK.spec, env=("A",))),
        dataclasses.replace(TASK, key=dataclasses.replace(TASK.key, requester=NodeId(b"p" * 16))),
        dataclasses.replace(TASK, key=dataclasses.replace(TASK.key, attempt=2)),
        dataclasses.replace(TASK, worker=NodeId(b"v" * 16)),
    ],
)
def test_the_digest_covers_everything_that_runs(changed: Task):
    assert ask_digest(changed, sandbox="none", output_bytes_max=10) != DIGEST


def test_the_digest_covers_sandbox_and_limits():
    for caps in (
        TaskCaps(sandbox=True),
        TaskCaps(network="off"),
        TaskCaps(timeout_s=5),
        TaskCaps(cost_cents=5),
        TaskCaps(lend_key=True),
    ):
        assert ask_digest(dataclasses.replace(TASK, caps=caps), sandbox="none", output_bytes_max=10) != DIGEST
    assert (
        ask_digest(TASK, sandbox="bwrap", output_bytes_max=10)
        != DIGEST
        != ask_digest(TASK, sandbox="none", output_bytes_max=11)
    )


def test_a_request_names_another_persons_machine():
    theirs = member(b"q" * 16, mine=False)
    body = waiting_body(TASK, DIGEST, requester=theirs, worker="mini", sandbox="bwrap, network on", since_ms=7)
    assert body.what.startswith(
        "x of Ana~n5xw, ANOTHER PERSON, wants to run a command on mini with the tree abababababab of shop"
    )
    assert body.what.endswith("in a sandbox (bwrap, network on)")
    deep = dataclasses.replace(TASK, spec=dataclasses.replace(TASK.spec, folder=b"f" * 400))
    assert not waiting_body(deep, DIGEST, requester=theirs, worker="mini", sandbox="none", since_ms=7).complete
    assert waiting_body(
        deep, DIGEST, requester=theirs, worker="mini", sandbox="none", since_ms=7, full=True
    ).what.endswith("WITHOUT A SANDBOX")


def test_a_request_names_the_setup_script():
    """The approval covers the setup script, so the digest includes it."""
    task = dataclasses.replace(
        TASK, spec=dataclasses.replace(TASK.spec, setup=bytes.fromhex("0123456789abcdef" * 2 + "01234567"))
    )
    assert ask_digest(task, sandbox="none", output_bytes_max=10) != DIGEST
    body = waiting_body(task, DIGEST, requester=member(b"q" * 16), worker="mini", sandbox="none", since_ms=7)
    assert "of shop, after its setup script 0123456789ab, for up to" in body.what


def test_a_request_without_a_sandbox_is_marked():
    assert WAITING.what.endswith("WITHOUT A SANDBOX")
    assert "abababababab" in WAITING.what
    assert WAITING.command == "make test"
    assert WAITING.complete


@given(st.text(max_size=200))
def test_a_request_contains_only_printable_text(text: str):
    written = escaped_exactly(text)
    assert written.isprintable() or written == ""
    assert not set(written) & set("\u202e\u2066\u200b\n\r\x1b")


def test_a_command_is_quoted_and_escaped():
    assert command_line(TaskSpec(1, (b"rm", b"a b", b"\xff", b"x\ny", "e\u202ef".encode()), "", None, None, 1)) == (
        r"rm 'a b' '\u{dcff}' 'x\u{a}y' 'e\u{202e}f'"
    )


def test_a_policy_line_allows_no_more_than_was_shown():
    agent_request = dataclasses.replace(
        TASK.spec, kind=2, argv=(), agent=AgentSpec("claude", "mend it", budget_cents=300), timeout_s=7200
    )
    theirs, asked = member(b"q" * 16, mine=False), TaskCaps(sandbox=True, network="on", cost_cents=500, lend_key=True)
    line = read_line(
        policy_line(
            dataclasses.replace(TASK, spec=agent_request, caps=asked), theirs, True, sandboxed=True, network="off"
        )
    )
    assert (line.owner, line.repository, line.project, line.agent) == (theirs.owner, b"", "shop", "claude")
    assert line.caps == TaskCaps(True, "off", 7200, 300, True)
    assert str(read_line(policy_line(TASK, theirs, False, sandboxed=True, network="on"))).endswith(
        " repository=none project=shop agent=none"
    )
