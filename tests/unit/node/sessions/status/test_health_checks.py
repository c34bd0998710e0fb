"""Tests of the health checks, from the agents' transcripts to the rows of ``fleet`` and the journal."""

from dataclasses import dataclass, fields, make_dataclass, replace
from typing import get_type_hints

import pytest

from hive.redaction.redact import redact
from mesh.base.clock import Now
from mesh.base.codec import decode_untrusted, encode
from mesh.base.db import Database
from node.base.agents.pricing import PRICES
from node.base.operations.caller import ProcessKey
from node.cli.shared.sessions.fleet_table import health_fields
from node.sessions.history import HealthHistory
from node.sessions.share.levels import LEVELS, reduced
from node.sessions.status.health_checks import FRESH_MS, OFF_MS, SCORES, Finding
from node.sessions.status.status_rules import STUCK_MS, Life, Status
from node.sessions.status.summary import (
    BODY_BYTES_MAX,
    HEALTH_MAX,
    SessionBody,
    body_untrusted,
    encode_body,
    fleet_row,
    state_of,
)
from node.sessions.transcripts import store
from node.sessions.transcripts.activity import CALLS_MAX, MINUTES_MAX
from node.sessions.transcripts.transcript_state import STATE_BYTES_MAX, TranscriptState
from node.sessions.watcher import Watcher
from tests.support.fakes import symptoms
from tests.support.fakes.symptoms import SCRIPTS, Work
from tests.support.fakes.transcripts import START_MS, Claude, claude_usage
from tests.unit.node.sessions.status import test_fold
from tests.unit.node.sessions.status.test_summary import FACTS

SECRET = "ghp_" + "a1B2c3D4e5F6" * 3
AGENTS = pytest.mark.parametrize("agent", ["claude", "codex"])
SENTENCES = {
    "context": "the context is 80% full; /compact soon",
    "loop": "`make test` failed 3 times with the same error",
    "errors": "4 of the last 10 calls failed, and 4 of the 20 before",
    "spike": "it spends $2.10 a minute, 2.5 times its usual $0.84",
    "no_edits": "it has spent $10.00 in 20 min of work without editing a file",
    "rereads": "/srv/demo/a.py` read the same text 3 times without an edit",
    "cache": "29% of the 10,000 tokens in the last 5 requests came from the cache",
    "stuck": "it says that it works, but had no new line, child process or processor use for over 5 min",
    "conflict": "session other has also just edited a.py",
}


def row_of(body):
    return fleet_row(body, node="n", node_name="mini", heard_ms=None, stale=False, now_ms=0)


@dataclass
class Machine:
    """A watcher with its database, journal and clock."""

    folder: object
    wall_ms: int = START_MS

    def __post_init__(self):
        self.journal = test_fold.Rows()
        self.start()

    def start(self):
        self.database = Database(self.folder / "sessions.db", store.SCHEMA)
        self.watcher = Watcher(
            self.database, {"claude": [self.folder / "claude"], "codex": [self.folder / "codex"]}, 24, redact, self.now
        )
        self.history = HealthHistory(self.journal, self.wall_ms)
        self.watcher.recall_findings(self.history.recalled())

    def now(self):
        return Now(self.wall_ms, self.wall_ms / 1000)

    async def look(self, work, after_ms=2_000):
        self.wall_ms += after_ms
        while (await self.watcher.scan_once()).more:
            pass
        self.history.record(self.watcher.listed())
        return next(row_of(state.body) for state in self.watcher.listed() if state.body.session == work.session)

    async def write(self, work):
        """Write a transcript, and look once."""
        self.wall_ms = max(self.wall_ms, work.made.at_ms)
        work.write(self.folder / "claude", self.folder / "codex")
        return await self.look(work, 10_000)

    async def found(self, work):
        """Write a transcript, and return the sentences after two looks."""
        await self.write(work)
        return {one["check"]: one["text"] for one in (await self.look(work)).get("findings", ())}


@pytest.fixture
def machine(tmp_path):
    made = Machine(tmp_path)
    yield made
    made.database.close()


def scripted(agent, *scripts, **more):
    work = Work(agent, **more)
    for script in scripts:
        script(work, True)
    return work


@AGENTS
@pytest.mark.parametrize("true", [True, False], ids=["true", "nearly"])
@pytest.mark.parametrize("check", SCORES)
async def test_nine_true_and_nine_nearly_true_transcripts(machine, monkeypatch, check, true, agent):
    work = Work(agent)
    if check == "stuck":
        work.run("make")
        quiet_ms = work.made.at_ms
        life = Life(
            "alive",
            word="busy" if agent == "claude" else None,
            word_ms=START_MS,
            children_known=True,
            quiet_since_ms=quiet_ms,
        )
        monkeypatch.setattr(
            Watcher,
            "_note_running",
            lambda self, _, now: self._listing.note_running({(agent, work.session): (life, None)}, now.wall_ms),
        )
        machine.wall_ms = quiet_ms + STUCK_MS - (0 if true else 13_000)
    elif check == "conflict":
        shop = machine.folder / "shop"
        (shop / ".git").mkdir(parents=True)
        work, other = Work(agent, cwd=str(shop)), Work("claude", "other", str(shop))
        work.edit(f"{shop}/a.py")
        other.edit(f"{shop}/a.py" if true else f"{shop}/b.py")
        await machine.write(other)
    else:
        SCRIPTS[check](work, true)
    found = await machine.found(work)
    assert list(found) == [check] * true
    assert found.get(check, "").endswith(SENTENCES[check] * true)
    assert [word for word in (await machine.look(work, 0))["health"] if word in SCORES] == [check] * true


async def test_the_score_shows_its_parts(machine):
    work = scripted("claude", symptoms.loop)
    work.fill(93)
    await machine.write(work)
    assert list(health_fields(await machine.look(work))) == [
        ("health", "context, loop; score 70 of 100 (0 is best)"),
        ("", "+40 context: the context is 93% full; /compact now, or start a new session"),
        ("", "+30 loop: `make test` failed 3 times with the same error"),
    ]


@AGENTS
async def test_a_half_full_context_is_a_hint_and_no_word(machine, agent):
    work = Work(agent)
    work.fill(50)
    assert await machine.found(work) == {
        "context": "the context is 50% full; /compact at the next break keeps the answers good"
    }
    assert ((await machine.look(work))["health"], machine.journal) == ([], [])
    work.fill(85)
    assert await machine.found(work) == {"context": "the context is 85% full; /compact soon"}


@AGENTS
async def test_a_spike_needs_no_price_and_is_not_a_matter_of_cents(machine, agent):
    assert await machine.found(scripted(agent, symptoms.spike, model="unpriced")) == {
        "spike": "it spends about 2.5 times as much a minute as it usually does"
    }
    cheap = Work(agent, "cheap", at_ms=machine.wall_ms)
    cheap.minutes(9, 9, 9, 9, 9, 199, 199, 199)
    assert await machine.found(cheap) == {}


@AGENTS
async def test_a_loop_is_on_after_two_looks_and_off_after_two_minutes(machine, agent):
    work = scripted(agent, symptoms.loop)
    assert (await machine.write(work))["health"] == (await machine.look(work, 500))["health"] == []
    on = await machine.look(work)
    assert on["health"] == ["loop"]
    machine.database.close()
    machine.start()
    assert (await machine.look(work))["findings"] == on["findings"]
    work.run("make test")
    assert (await machine.write(work))["findings"][0]["text"] == f"until just now: {SENTENCES['loop']}"
    assert (await machine.look(work, OFF_MS - 2_000))["health"] == ["loop"]
    assert (await machine.look(work))["health"] == []
    told = {"agent": agent, "session": work.session, "project": "demo", **on["findings"][0]}
    assert [(row.event, row.fields) for row in machine.journal] == [("health.on", told), ("health.off", told)]


async def test_a_cause_that_is_gone_at_the_second_look_turns_nothing_on(machine):
    work = scripted("claude", symptoms.loop)
    await machine.write(work)
    work.run("make test")
    assert (await machine.found(work), machine.journal) == ({}, [])


async def test_a_loop_is_found_across_readings_and_shows_no_secret(machine):
    work, command = Work("claude"), f"curl -H 'Authorization: token {SECRET}' localhost"
    work.run(command, f"bad {SECRET}", failed=True)
    for _ in range(2):
        call = work.made.call("Bash", {"command": command})
        await machine.write(work)
        work.made.result(call, f"Exit code 1\nbad {SECRET}", failed=True)
    text = (await machine.found(work))["loop"]
    assert text.startswith("`curl -H")
    assert SECRET[4:14] not in text
    assert not any(SECRET[4:14].encode() in path.read_bytes() for path in machine.folder.glob("sessions.db*"))


@AGENTS
async def test_a_loop_is_found_behind_a_pipe_and_a_log_that_grows_is_no_reread(machine, agent):
    work = Work(agent)
    for at in range(3):
        work.run("pytest | tail", f"FAILED tests/test_a.py::test_b\n1 failed in 0.{at}s")
        work.read("/srv/demo/log", "line\n" * at)
    assert list(await machine.found(work)) == ["loop"]


async def test_refused_calls_are_no_loop_and_old_evidence_lapses(machine):
    work = Work("claude")
    for _ in range(3):
        work.made.denied(work.made.call("Bash", {"command": "make"}))
    assert await machine.found(work) == {}
    symptoms.loop(work, True)
    assert list(await machine.found(work)) == ["loop"]
    await machine.look(work, FRESH_MS)
    assert (await machine.look(work, OFF_MS))["health"] == []


@pytest.mark.parametrize(
    "error",
    [
        "Sibling tool call errored",
        "Cancelled: parallel tool call Bash(make) errored",
        "File has not been read yet. Read it first before writing to it.",
    ],
)
async def test_calls_of_a_batch_that_claude_code_did_not_try_are_neither_errors_nor_a_loop(machine, error):
    work = Work("claude")
    for at in range(20):
        work.run(f"make part{at}")
    for call in [work.made.call("Edit", {"file_path": "/srv/demo/a.py"}) for _ in range(5)]:
        work.made.result(call, f"<tool_use_error>{error}</tool_use_error>", failed=True)
    assert await machine.found(work) == {}


async def test_a_long_talk_without_edits_and_two_cache_misses_get_no_mark(machine):
    talk = Work("claude")
    for _ in range(3):
        talk.made.prompt("and what about the other design?")
        talk.minutes(*[50] * 10)
    assert await machine.found(talk) == {}
    short = Work("claude", "short", at_ms=machine.wall_ms)
    for _ in range(3):
        short.use(20_000, 10)
    assert await machine.found(short) == {}


async def test_a_sub_agents_spending_and_edits_count(machine):
    work, helper = Work("claude"), Work("claude")
    helper.made = Claude("s", helper="a1")
    helper.made.prompt()
    helper.minutes(*[50] * 21)
    work.made.at_ms = helper.made.at_ms
    work.use(1, 1)
    helper.write(machine.folder / "claude", machine.folder)
    assert list(await machine.found(work)) == ["no_edits"]
    helper.edit("/srv/demo/a.py")
    await machine.write(helper)
    assert (await machine.look(work, OFF_MS))["health"] == []


async def test_a_pause_is_no_time_of_work_and_a_repeated_line_no_spending(machine):
    work = Work("claude")
    work.minutes(600)
    work.made.at_ms += 3_600_000
    work.minutes(600)
    work.use(1, 1)
    twice = Work("claude", "twice", at_ms=work.made.at_ms)
    for _ in range(21):
        twice.made.at_ms += 60_000
        twice.made.call(usage=claude_usage(0, 20_000))
    assert await machine.found(work) == await machine.found(twice) == {}


async def test_running_totals_count_by_their_growth(machine):
    work = Work("codex")
    for _ in range(6):
        work.made.token_count(2_000, 10, 580)
    assert await machine.found(work) == {"cache": SENTENCES["cache"]}


async def test_the_vitals_are_bounded_and_a_state_without_them_is_read(machine):
    work = Work("claude")
    for at in range(150):
        work.minutes(1)
        work.run(f"make {at // 3} {'x' * 200}", failed=True)
    await machine.write(work)
    state = store.main_position(machine.database.reader, "claude", "s").state
    assert (len(state.vitals.last_calls()), len(state.vitals.last_minutes())) == (CALLS_MAX, MINUTES_MAX)
    assert len(encode(state.vitals)) < 5_000
    older = replace(state, vitals=TranscriptState().vitals)
    assert decode_untrusted(TranscriptState, encode(older), bytes_max=STATE_BYTES_MAX) == older


@pytest.mark.parametrize("length", [10, 5_000])
def test_all_checks_fit_into_the_record_and_older_versions_read_it(length):
    wide = "\U0001f600" * length
    findings = tuple(Finding(check, score, START_MS, wide) for check, score in SCORES.items())
    seen = TranscriptState(cwd=wide, model=wide)
    status = Status("stuck", START_MS, wide, ("stuck", "no_growth"), doing=wide)
    body = state_of(
        replace(FACTS, branch=wide, title=wide, last_words=wide, seen=seen, status=status, findings=findings),
        PRICES,
        redact,
    ).body
    data = encode_body(body)
    assert len(data) <= BODY_BYTES_MAX
    assert set(row_of(body_untrusted(data))["health"]) == {*SCORES, "no_growth"}
    hints = get_type_hints(SessionBody, include_extras=True)
    released = make_dataclass(
        "Released", [(one.name, hints[one.name]) for one in fields(SessionBody)[:20]], frozen=True
    )
    assert len(decode_untrusted(released, data, bytes_max=BODY_BYTES_MAX).health) == HEALTH_MAX
    assert not any(reduced(body, see).findings for see in LEVELS)


def test_a_conflict_names_the_file_and_ends_with_its_word():
    hooked = test_fold.Machine()
    for session, pid in (("s", 7), ("t", 8)):
        hooked.hook(
            "PostToolUse",
            1,
            session=session,
            process=ProcessKey(pid, 1),
            tool="Edit",
            tool_input={"file_path": "/srv/shop/hunter2.py"},
        )
    assert [one.text for one in hooked.body.findings] == ["session t has also just edited [secret].py"]
    assert hooked.health(602) == hooked.body.findings == ()
