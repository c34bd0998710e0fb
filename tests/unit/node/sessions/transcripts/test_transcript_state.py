import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from hive.redaction.redact import redact
from mesh.base.codec import decode_untrusted, encode
from node.base.agents.claude import transcript as claude
from node.base.agents.codex import transcript as codex
from node.base.agents.transcript import Kind, Row
from node.sessions.transcripts.activity import REPEATS
from node.sessions.transcripts.transcript_state import (
    PENDING_MAX,
    STATE_BYTES_MAX,
    WAITED_MS_MIN,
    TranscriptReducer,
    TranscriptState,
)
from tests.support.fakes.transcripts import START_MS, STEP_MS, Claude, Codex, claude_usage

TOKEN = "ghp_" + "a1B2c3D4e5F6" * 3


def keep(text):
    return text


def reduced(session, state=None):
    agent, parse = (
        ("claude", claude.parse_line_untrusted)
        if isinstance(session, Claude)
        else ("codex", codex.parse_line_untrusted)
    )
    reducer = TranscriptReducer(agent, state)
    answers = []
    for line in session.lines:
        row = parse(line.encode())
        if row is not None:
            answer = reducer.apply(row)
            answers += [answer] if answer else []
    return reducer, answers


def verdicts(session):
    return [(answer.verdict, answer.subject) for answer in reduced(session)[1]]


def test_place_and_time():
    session = Claude("s", "/srv/x", branch="dev")
    session.prompt()
    session.reply()
    reducer, _ = reduced(session)
    assert (reducer.cwd, reducer.branch, reducer.model, reducer.person) == ("/srv/x", "dev", "claude-sonnet-4-5", True)
    assert (reducer.first_ms, reducer.last_ms) == (START_MS + STEP_MS, START_MS + 2 * STEP_MS)
    assert (reducer.event, reducer.final, reducer.turns) == ("reply", True, 2)


def test_lines_of_one_reply_are_one_turn():
    session = Claude("s")
    session.prompt()
    session.call()
    assert reduced(session)[0].turns == 2


def test_decisions_name_what_was_decided():
    session = Claude("s")
    session.approved(session.call("Bash", {"command": "make"}))
    session.denied(session.call("Bash", {"command": "rm -rf /"}))
    session.result(
        session.call("Bash", {"command": "ls"}), permissionDecision={"decision": "accept", "source": "config"}
    )
    assert verdicts(session) == [("approve", "make"), ("deny", "rm -rf /")]


def test_an_answer_to_a_question_is_not_a_decision():
    session = Claude("s")
    session.denied(session.call("ExitPlanMode", {"plan": "x"}))
    assert verdicts(session) == []


def test_a_verdict_on_a_call_nobody_saw_is_not_a_decision():
    session = Claude("s")
    session.approved("toolu_unknown")
    assert verdicts(session) == []


def test_lines_of_helpers_do_not_change_the_sessions_event():
    session = Claude("s")
    session.prompt()
    session.reply("done", usage=claude_usage(100, 1))
    session.helper = "h"
    session.reply("sub", usage=claude_usage(999, 1), stop="tool_use", model="claude-haiku-4-5")
    reducer, _ = reduced(session)
    assert (reducer.event, reducer.final, reducer.context_tokens, reducer.model) == (
        "reply",
        True,
        101,
        "claude-sonnet-4-5",
    )


def test_a_quota_is_over_when_the_model_answers_again():
    session = Claude("s")
    session.limited()
    assert reduced(session)[0].quota.used_pct == 100
    session.reply()
    assert reduced(session)[0].quota is None


def codex_call(*, policy="on-request", escalated=True, source="cli", waited_ms=2_000, ran=True, deny=False, **meta):
    session = Codex("a", policy=policy, source=source, **meta)
    session.start()
    call_id = session.call("make", escalated=escalated)
    if ran:
        session.ran(call_id, waited_ms)
    if deny:
        session.aborted(call_id)
    else:
        session.output(call_id)
    return session


def test_approvals_and_denials_in_codex():
    assert verdicts(codex_call()) == [("approve", "make")]
    assert verdicts(codex_call(ran=False, deny=True)) == [("deny", "make")]
    assert verdicts(codex_call(ran=False, deny=True, policy="untrusted", escalated=False)) == [("deny", "make")]


@pytest.mark.parametrize(
    "more",
    [
        {"policy": "never"},
        {"source": "exec"},
        {"escalated": False},
        {"waited_ms": WAITED_MS_MIN - 1},
        {"ran": False},
        {"deny": True, "ran": True},
        {"deny": True, "ran": False, "escalated": False},
        {"deny": True, "ran": False, "policy": "never"},
        {"deny": True, "ran": False, "source": "exec"},
    ],
)
def test_codex_lines_that_prove_nothing(more):
    assert verdicts(codex_call(**more)) == []


def test_codex_with_standing_rules_gives_no_approvals():
    session = Codex("a")
    session.add("world_state", {"state": {"permissions": {"approved_command_prefixes": [["make"]]}}})
    other = codex_call()
    session.lines += other.lines[1:]
    assert verdicts(session) == []


def test_codex_sums_count_only_without_records_and_not_in_a_fork():
    def counted(session):
        reducer = TranscriptReducer("codex")
        found = []
        for line in session.lines:
            row = codex.parse_line_untrusted(line.encode())
            if row is not None:
                reducer.apply(row)
                found += [row.usage.message_id] if reducer.counts(row) else []
        return found

    new = Codex("a")
    new.usage(10, 1, response_id="r")
    new.token_count(10, 1)
    assert counted(new) == ["r"]
    old = Codex("b")
    old.token_count(10, 1)
    assert counted(old) == ["total"]
    fork = Codex("c", forked_from_id="x")
    fork.token_count(10, 1)
    assert counted(fork) == []


def test_a_fork_keeps_its_own_name():
    session = Codex("a")
    session.lines += Codex("parent").lines
    assert reduced(session)[0].session == session.session


def test_the_oldest_open_calls_are_dropped():
    session = Claude("s")
    ids = [session.call() for _ in range(PENDING_MAX + 3)]
    assert list(reduced(session)[0].pending) == ids[3:]


def test_texts_are_redacted_when_the_state_is_stored():
    session = Claude("s")
    session.title("use hunter2")
    session.call("Bash", {"command": "login hunter2"})
    state = reduced(session)[0].freeze(lambda text: text.replace("hunter2", "[secret]"))
    assert b"hunter2" not in encode(state)
    assert (state.title, state.pending[0].subject) == ("use [secret]", "login [secret]")


def test_a_failure_after_the_end_of_a_turn_changes_nothing():
    session = Claude("s")
    session.ended()
    session.failed()
    assert reduced(session)[0].event == "ended"


@given(
    st.lists(
        st.sampled_from(["prompt", "reply", "call", "ended", "interrupted", "failed", "limited", "title"]), max_size=30
    ),
    st.data(),
)
def test_continuing_from_a_stored_state_gives_the_same_result(steps, data):
    session = Claude("s")
    for step in steps:
        getattr(session, step)(*(["t"] if step == "title" else []))
    cut = data.draw(st.integers(0, len(session.lines)))
    first, rest = Claude("s"), Claude("s")
    first.lines, rest.lines = session.lines[:cut], session.lines[cut:]
    stored = encode(reduced(first)[0].freeze(keep))
    resumed = reduced(rest, decode_untrusted(TranscriptState, stored, bytes_max=STATE_BYTES_MAX))[0]
    assert resumed.freeze(keep) == reduced(session)[0].freeze(keep)


ASKING = 'await tools.exec_command({cmd: "%s", sandbox_permissions: "require_escalated"});'


def test_answers_to_commands_in_a_script():
    session = Codex("a", source="vscode")
    session.start()
    call_id = session.script("".join(ASKING % command for command in ("make a", "make b", "make c", "make d")))
    session.answered("make b", declined=True)
    session.answered("make a")
    session.answered("make c", waited_ms=WAITED_MS_MIN - 1)
    session.output(call_id, "aborted by user after 5.8s")
    assert verdicts(session) == [("deny", "make b"), ("approve", "make a")]


REJECTED = 'Script failed\nScript error:\nexec_command failed: Rejected("A person denied this call.")'


@pytest.mark.parametrize("earlier_end", [REJECTED, "Script completed"], ids=["refused", "still runs"])
def test_a_no_whose_line_follows_the_abort_counts_for_no_earlier_command(earlier_end: str):
    """Codex writes the two in either order. The hooks' report of the dialog then names the command."""
    session = Codex("a")
    session.start()
    session.output(session.script(ASKING % "make a"), earlier_end)
    session.output(session.script(ASKING % "make b"), "aborted by user after 1.6s")
    session.answered("make b", declined=True)
    reducer, answers = reduced(session)
    declined = json.loads(session.lines[-1])["payload"]["item"]["id"]
    assert answers == []
    assert reducer.tracker.outcomes[declined][0] == ""
    assert declined in reducer.tracker.unattributed


def test_a_command_that_a_hook_refused_gets_no_yes_from_a_later_line():
    session = Codex("a")
    session.start()
    session.output(session.script(ASKING % "make deploy"), REJECTED)
    session.script('await tools.exec_command({cmd: "make deploy"});')
    session.answered("make deploy")
    assert verdicts(session) == []


def test_a_command_that_a_script_computes_teaches_nothing():
    session = Codex("a")
    session.start()
    session.script(ASKING % "make" + "tools.exec_command({cmd: next, sandbox_permissions: 'require_escalated'})")
    session.answered("rm -rf x")
    assert verdicts(session) == []


def test_a_yes_to_a_command_that_still_runs():
    """Its output comes after ten seconds, the line that it has ended much later."""
    session = Codex("a")
    session.start()
    call_id = session.call("make", escalated=True)
    session.at_ms += 15_000
    session.output(call_id, "Chunk ID: 1\nWall time: 10.0016 seconds\nProcess running with session ID 44071\nOutput:\n")
    session.ran(call_id)
    assert verdicts(session) == [("approve", "make")]
    session = Codex("a")
    session.start()
    call_id = session.script(ASKING % "make")
    session.output(call_id, "Script completed")
    session.ended()
    state = reduced(session)[0].freeze(str)
    assert (state.open_calls, len(state.pending)) == ((), 1)
    session.answered("make")
    assert verdicts(session) == [("approve", "make")]
    assert reduced(session)[0].freeze(str).pending == ()


def test_names_labels_and_the_failure_are_stored_without_secrets():
    session = Claude("s", branch=f"fix/{TOKEN}")
    session.prompt()
    for _ in range(REPEATS):
        session.result(session.call("Bash", {"command": f"login {TOKEN}"}), "refused", failed=True)
    session.result(session.call(f"read-{TOKEN}"))
    session.call(f"write-{TOKEN}")
    reducer, _ = reduced(session)
    working = reducer.freeze(redact)
    reducer.apply(Row(Kind.ENDED, session.at_ms + 1, text=f"invalid key {TOKEN}", failed=True))
    reducer.apply(Row(Kind.CONTEXT, role=f"as-{TOKEN}"))
    failed = reducer.freeze(redact)
    names = (working.branch, working.finished[-1].tool, working.pending[-1].tool, failed.role)
    assert names == tuple(f"{start}<github-token>" for start in ("fix/", "read-", "write-", "as-"))
    assert [label.text for label in working.vitals.labels] == ["login <github-token>"]
    assert failed.failure == "invalid key <github-token>"
    assert TOKEN.encode() not in encode(working) + encode(failed)
