"""The ledger over real transcripts and databases."""

import json
from contextlib import closing
from datetime import date, datetime
from zoneinfo import ZoneInfo

import pytest

from mesh.base.clock import Now
from mesh.base.codec import encode
from mesh.base.db import Database, StorageFull
from mesh.base.names import project_from
from node.base.agents import price_list
from node.base.agents.pricing import PRICES, ModelTotal, parse_prices_untrusted
from node.base.agents.task_events import ModelReply
from node.base.messages.spend import UNRECORDED
from node.hooks.event import HookEvent
from node.limits.spend import store
from node.limits.spend.ledger import FleetLedger
from node.limits.spend.periods import DISTRUST_S, Calendar
from node.limits.spend.price_file import PriceFile
from node.limits.spend.records import BODY_BYTES_MAX, DAYS, excess, own_bodies
from node.limits.spend.task_meter import TaskTally
from node.sessions.transcripts import store as sessions_store
from node.sessions.transcripts.sandbox_home import read_home
from node.sessions.transcripts.token_usage import SLOT_MS
from node.sessions.transcripts.transcript_state import TranscriptState
from node.sessions.watcher import Watcher
from tests.support.fakes.transcripts import Claude, Codex, claude_usage, compact

HOUR_MS, DAY_MS = 3_600_000, 86_400_000
NOON_MS = int(datetime.fromisoformat("2026-11-25T12:00Z").timestamp()) * 1000
"""A Wednesday."""
DOLLAR = 1_000_000
MODEL = "claude-haiku-4-5"
"""A million input tokens cost a dollar."""


class Machine:
    def __init__(self, folder, zone="UTC"):
        folder.mkdir()
        self.folder, self.claude, self.prices = folder, folder / "claude", folder / "prices.txt"
        self.now = Now(NOON_MS, 0.0)
        self.open(zone)

    def open(self, zone="UTC"):
        self.sessions = Database(self.folder / "sessions.db", sessions_store.SCHEMA, durable=False)
        self.watcher = Watcher(
            self.sessions, {"claude": [self.claude], "codex": [self.folder / "codex"]}, 24, str, lambda: self.now
        )
        database = Database(self.folder / "spend.db", store.SCHEMA, durable=False)
        self.ledger = FleetLedger(
            database, self.watcher, PriceFile(self.prices), lambda: self.now, Calendar(ZoneInfo(zone))
        )

    def close(self):
        self.sessions.close()
        self.ledger.database.close()

    async def count(self, *transcripts, seconds=100):
        for one in transcripts:
            one.write(self.claude)
        self.now = Now(self.now.wall_ms + 1000 * seconds, self.now.steady_s + seconds)
        await self.ledger.catch_up()
        return self.ledger.period("day")

    async def hear(self, other):
        page = store.own_after(other.ledger.database.reader, 0)
        await self.ledger.database.write(
            lambda connection: store.put_heard(connection, self.ledger.calendar, b"other", page)
        )


@pytest.fixture
def here(tmp_path):
    machine = Machine(tmp_path / "here")
    yield machine
    machine.close()


@pytest.fixture
def there(tmp_path):
    machine = Machine(tmp_path / "there", "America/Los_Angeles")
    yield machine
    machine.close()


def spent(name="s", dollars=1, at_ms=NOON_MS - HOUR_MS, model=MODEL, cwd="/srv/shop"):
    made = Claude(name, cwd, at_ms=at_ms, model=model)
    made.prompt()
    for _ in range(dollars):
        made.reply(usage=claude_usage(DOLLAR, 0))
    return made


def state_cost(made, usd, output=0):
    used = {made.model: {"outputTokens": output, "costUSD": usd}}
    made.lines.append(
        compact({"type": "cost-state", "sessionId": made.session, "totalCostUSD": usd, "modelUsage": used})
    )


async def test_the_greater_of_the_agents_figure_and_tokens_times_price_counts(here):
    made = spent(dollars=2)
    state_cost(made, 0)
    assert (await here.count(made)).micro == 2 * DOLLAR
    state_cost(made, 3.5)
    assert (await here.count(made)).micro == 3.5 * DOLLAR
    state_cost(made, 0)
    made.reply(usage=claude_usage(DOLLAR, 0))
    assert (await here.count(made)).micro == 3.5 * DOLLAR
    made.reply(usage=claude_usage(DOLLAR, 0))
    assert (await here.count(made)).micro == 4 * DOLLAR


async def test_a_forged_reply_lowers_nothing_and_a_forged_figure_prices_nothing(here):
    made, other = spent(dollars=0), spent("other", model="never-heard-of")
    name = made.reply(usage=claude_usage(DOLLAR, 0))
    await here.count(made)
    made.reply(usage=claude_usage(0, 1), message_id=name)
    state_cost(other, 0.000001, 1)
    used = await here.count(made, other)
    assert (used.micro, used.unpriced) == (DOLLAR + 5 + 1, ("never-heard-of",))


async def test_a_shrunk_transcript_keeps_its_count_and_says_so(here):
    made = spent(dollars=3)
    await here.count(made)
    assert not here.ledger.session("claude", "s").shrunk
    whole, made.lines = made.lines, made.lines[:2]
    assert (await here.count(made)).micro == 3 * DOLLAR
    made.reply(usage=claude_usage(DOLLAR, 0))
    assert (await here.count(made)).micro == 4 * DOLLAR
    made.lines = whole
    here.close()
    here.open()
    assert (await here.count(made)).micro == 4 * DOLLAR
    assert here.ledger.session("claude", "s").shrunk


async def test_a_deleted_transcript_keeps_its_count_and_says_so(here):
    made = spent(dollars=2)
    await here.count(made)
    assert not here.ledger.session("claude", "s").missing
    made.path(here.claude).unlink()
    await here.count()
    used = here.ledger.session("claude", "s")
    assert (used.micro, used.missing) == (2 * DOLLAR, True)
    await here.count(seconds=100 * 86_400)
    assert here.ledger.period("ever", "shop").micro == 2 * DOLLAR
    await here.count(made)
    assert here.ledger.period("ever", "shop").micro == 2 * DOLLAR


async def test_replies_without_a_count_are_missing(here):
    made = spent(dollars=0)
    made.reply(usage={"other": 1})
    made.reply(usage={"other": 1})
    await here.count(made)
    assert here.ledger.session("claude", "s").missing


async def test_a_line_dated_back_or_ahead_stays_in_its_day(here):
    made = spent()
    await here.count(made)
    for made.at_ms in (NOON_MS - 30 * DAY_MS, NOON_MS + 20 * DAY_MS):
        made.reply(usage=claude_usage(DOLLAR, 0))
    assert (await here.count(made)).micro == 3 * DOLLAR


async def test_a_fork_counts_only_what_it_adds(here):
    parent, fork = spent(dollars=2), spent("fork", 0, NOON_MS - 60_000)
    fork.lines = [line.replace('"sessionId":"s"', '"sessionId":"fork"') for line in parent.lines]
    fork.reply(usage=claude_usage(DOLLAR, 0))
    assert (await here.count(fork, parent)).micro == 3 * DOLLAR
    assert [here.ledger.session("claude", name).micro for name in ("s", "fork")] == [2 * DOLLAR, DOLLAR]


async def test_a_moved_session_counts_once_and_keeps_its_use(here, there):
    made = spent(dollars=2)
    await there.count(made)
    here.watcher.note_moves((), {("claude", "s"): NOON_MS})
    assert (await here.count(made)).micro == 0
    made.at_ms = NOON_MS
    made.reply(usage=claude_usage(DOLLAR, 0))
    await here.count(made)
    there.watcher.note_moves((), {("claude", "s"): NOON_MS + 60_000})
    await there.count(made)
    await here.hear(there)
    assert here.ledger.session("claude", "s").micro == here.ledger.period("day").micro == 3 * DOLLAR
    assert [one.sessions for one in here.ledger.sums("project", 0, None)] == [1]


async def test_a_running_total_counts_in_the_day_in_which_it_grew(here):
    made = Codex("c", at_ms=NOON_MS - DAY_MS)
    made.start()
    made.token_count(DOLLAR, 0)
    made.write(here.folder / "codex")
    await here.count()
    made.at_ms = NOON_MS
    made.token_count(2 * DOLLAR, 0)
    made.write(here.folder / "codex")
    assert ((await here.count()).micro, here.ledger.period("week").micro) == (2.5 * DOLLAR, 3.75 * DOLLAR)


async def test_a_task_that_is_read_again_counts_once(here):
    tally = TaskTally()
    tally.take([ModelReply("a", MODEL, (DOLLAR, 0, 0, 0, 0))] * 2)
    for at_ms, stated, expected in (
        (NOON_MS - HOUR_MS, 0, 1),
        (NOON_MS, 0, 1),
        (NOON_MS, 2 * DOLLAR, 2),
        (NOON_MS + HOUR_MS, 2 * DOLLAR, 2),
    ):
        await here.ledger.book_task("t", 1, "shop", at_ms, tally.totals(None, ""), stated)
        assert (here.ledger.task("t").micro, here.ledger.task("t").tokens) == (expected * DOLLAR, DOLLAR)
    await here.ledger.book_task("t", 2, "shop", NOON_MS, [ModelTotal(MODEL, DOLLAR, 0, 0, 0, 0)], 0)
    assert here.ledger.task("t").micro == 3 * DOLLAR


@pytest.mark.parametrize("lost", ["sessions.db", "spend.db"])
async def test_the_loss_of_either_database_changes_no_count(here, lost):
    await here.count(spent(dollars=2))
    here.close()
    (here.folder / lost).unlink()
    here.open()
    assert (await here.count()).micro == 2 * DOLLAR


async def test_a_full_disk_is_named_and_loses_nothing(here, monkeypatch):
    async def full(*args, **options):
        raise StorageFull("the disk is full")

    with monkeypatch.context() as patch:
        patch.setattr(here.ledger.database, "write", full)
        assert (await here.count(spent())).trouble == "the disk is full"
    used = await here.count()
    assert (used.micro, used.trouble) == (DOLLAR, "")


def test_the_prices_of_the_release_have_no_wrong_line():
    assert parse_prices_untrusted(price_list.LINES.encode(), PRICES)[1] == []


@pytest.mark.parametrize(
    "rest",
    [
        "0.1 0.1",
        "0,1 1 1 1 1",
        "-1 1 1 1 1",
        "nan 1 1 1 1",
        "1e-9 1 1 1 1",
        "0 0 0 0 0 x",
        f"0 0 0 0 0\n{MODEL} 0 0 0 0 0",
    ],
)
async def test_a_wrong_line_of_the_price_file_is_named_and_its_model_unknown_never_cheaper(here, rest):
    here.prices.write_text(f"# mine\n{MODEL} {rest}\nlocal 2 0 0 0 0\n")
    used = await here.count(spent(model=f"{MODEL}-20251001"), spent("other", model="local"))
    assert (used.micro, used.unpriced) == (3 * DOLLAR, (f"{MODEL}-20251001",))
    (warning,) = here.ledger.prices.warnings
    assert f"prices.txt: line {2 + rest.count(chr(10))}: " in warning
    assert warning.endswith(f"the price of {MODEL} is unknown")


@pytest.mark.parametrize("content", [b"1 5 0.1 1.25 2\n", b"#" * 70_000, b"\xe9 1 1 1 1 1", None])
async def test_a_price_file_that_names_no_model_or_cannot_be_read_makes_all_unknown(here, content):
    here.prices.mkdir() if content is None else here.prices.write_bytes(content)
    used = await here.count(spent())
    assert (used.micro, used.unpriced) == (DOLLAR, (MODEL,))


async def test_a_new_price_fills_in_what_was_unknown_and_lowers_nothing(here):
    known = spent("known")
    assert (await here.count(spent(model="local"), known)).unpriced == ("local",)
    here.prices.write_bytes(f"\ufefflocal 2 0 0 0 0\r{MODEL}\t0.5 0 0 0 0 # agreed\r\n".encode())
    known.at_ms = NOON_MS
    known.reply(usage=claude_usage(DOLLAR, 0))
    used = await here.count(known)
    assert (used.micro, used.unpriced) == (3.5 * DOLLAR, ())


async def test_a_day_is_that_of_the_machine_that_asks(here, there):
    await there.count(
        spent("tuesday-there", 1, NOON_MS - 6 * HOUR_MS),
        spent("wednesday", 2),
        spent("sunday-there", 4, NOON_MS - 2 * DAY_MS - 6 * HOUR_MS),
    )
    await here.count()
    await here.hear(there)
    assert [one.ledger.period(period).micro // DOLLAR for one in (here, there) for period in ("day", "week")] == [
        3,
        7,
        2,
        3,
    ]
    here.close()
    here.open("America/Los_Angeles")
    assert (await here.count()).micro == 2 * DOLLAR
    assert {one.key: one.micro // DOLLAR for one in here.ledger.sums("day", 0, None)} == {
        "2026-11-22": 4,
        "2026-11-24": 1,
        "2026-11-25": 2,
    }
    assert here.ledger.since(NOON_MS - 7 * HOUR_MS).micro == 3 * DOLLAR


@pytest.mark.parametrize(
    ("zone", "day", "hours"),
    [
        ("Europe/Berlin", "2026-10-25", 25),
        ("America/Santiago", "2026-09-06", 23),
        ("Asia/Kathmandu", "2026-01-01", 24),
        ("Australia/Lord_Howe", "2026-10-04", 23.5),
    ],
)
def test_days_have_their_true_length(zone, day, hours):
    calendar = Calendar(ZoneInfo(zone))
    first, end = calendar.bounds("day", calendar.first_slot(date.fromisoformat(day)) + 40)
    assert end - first == 4 * hours
    assert calendar.day_of(first - 1) < calendar.day_of(first) == calendar.day_of(end - 1) < calendar.day_of(end)


async def test_a_clock_that_jumps_over_midnight_resets_nothing(here):
    await here.count(spent())
    for jump_ms in (2 * DAY_MS, -2 * DAY_MS):
        here.now = Now(NOON_MS + jump_ms, here.now.steady_s + 1)
        assert here.ledger.period("day").micro == DOLLAR
    here.now = Now(NOON_MS + DAY_MS, here.now.steady_s + 1)
    assert here.ledger.period("day").micro == DOLLAR
    assert (await here.count(seconds=int(DISTRUST_S))).micro == 0


async def test_a_night_asleep_begins_a_new_day(here):
    await here.count(spent())
    assert (await here.count(seconds=13 * 3600)).micro == 0


async def test_a_record_fits_and_counts_until_the_entries_are_there(here, there):
    await there.count(
        *(spent(f"s{n}", 1, cwd=f"/srv/project-with-a-long-name-{n}") for n in range(30)),
        *(spent(f"d{n}", 1, NOON_MS - n * DAY_MS) for n in range(1, 12)),
    )
    bodies = own_bodies(there.ledger.database.reader, NOON_MS // SLOT_MS)
    assert len(bodies) == DAYS
    assert max(len(encode(body)) for body in bodies.values()) <= BODY_BYTES_MAX
    await here.count()
    here.ledger.announced = {b"other": list(bodies.values())}
    for _ in range(2):
        assert [here.ledger.period(period).micro // DOLLAR for period in ("day", "week")] == [30, 32]
        assert all(here.ledger.period("day", f"project-with-a-long-name-{n}").micro >= DOLLAR for n in range(30))
        await here.hear(there)
    assert not list(excess(here.ledger.database.reader, here.ledger.announced))


@pytest.mark.parametrize("version", [1, 2])
async def test_a_sessions_db_of_an_earlier_version_opens_whole(here, version):
    kept, gone = spent(at_ms=NOON_MS - DAY_MS), spent("gone", 4)
    kept.at_ms = NOON_MS - HOUR_MS
    kept.reply(usage=claude_usage(2 * DOLLAR, 0))
    await here.count(kept, gone)
    gone.path(here.claude).unlink()
    await here.count()
    totals = list(here.sessions.reader.execute("SELECT * FROM totals"))
    here.close()
    (here.folder / "spend.db").unlink()
    newer = (here.folder / "sessions.db").rename(here.folder / "newer.db")
    old = Database(here.folder / "sessions.db", sessions_store.SCHEMA[:version])
    source = Database(newer, sessions_store.SCHEMA)
    for table in ("files", "sessions", "messages", "totals"):
        for row in source.reader.execute(f"SELECT * FROM {table}"):
            old.write_now(
                lambda connection, table=table, row=row: connection.execute(
                    f"INSERT INTO {table} VALUES({','.join('?' * len(row))})", row
                )
            )
    old.close()
    source.close()
    here.open()
    assert ((await here.count()).micro, here.ledger.period("week", "shop").micro) == (6 * DOLLAR, 7 * DOLLAR)
    assert list(here.sessions.reader.execute("SELECT * FROM totals")) == totals
    assert not here.ledger.session("claude", "s").shrunk


def test_the_transcripts_of_a_sandbox_are_read_without_following_links(tmp_path):
    made = spent()
    path = made.write(tmp_path / "home/.claude")
    (reading,), positions, shrunk = read_home("claude", tmp_path / "home", "api", {})
    assert (reading.position.state.project, reading.usages[0].input, shrunk) == ("api", DOLLAR, set())
    assert read_home("claude", tmp_path / "home", "api", positions) == ([], positions, set())
    (tmp_path / "other").mkdir()
    (tmp_path / "other/.claude").symlink_to(tmp_path / "home/.claude")
    assert read_home("claude", tmp_path / "other", "api", {})[0] == []
    path.write_text(json.dumps({}) + "\n")
    assert read_home("claude", tmp_path / "home", "api", positions)[2] == {("claude", "s")}


async def test_use_under_a_former_name_counts_for_each_project_that_had_it_and_theirs_for_that_name(here):
    names = ["project", project_from("店铺"), project_from("薪资"), "project-x"]
    for number, name in enumerate(names):
        await here.ledger.book_task(
            f"task{number}", 1, name, NOON_MS, [ModelTotal(MODEL, DOLLAR << number, 0, 0, 0, 0)], 0
        )
    assert [sum(one.micro for one in here.ledger.sums("", 0, name)) // DOLLAR for name in names] == [7, 3, 5, 8]


def write_lines(path, *records):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(
        "".join(
            json.dumps({**one, "timestamp": one.get("timestamp", "2026-11-25T11:01:00.000Z")}) + "\n" for one in records
        )
    )


def reply(name, model=MODEL, **usage):
    return {"type": "assistant", "sessionId": "s", "message": {"id": name, "model": model, "usage": usage}}


async def test_use_without_a_price_is_guessed_by_kind_here_and_elsewhere_until_it_has_one(tmp_path):
    with closing(Machine(tmp_path / "a")) as one, closing(Machine(tmp_path / "b")) as other:
        write_lines(one.claude / "projects/p/s.jsonl", reply("a", "new", output_tokens=10, cache_read_input_tokens=7))
        used = await one.count()
        assert (used.micro, used.guessed, one.ledger.session("claude", "s").guessed) == (0, 507, 507)
        page = one.ledger.database.read(lambda connection: store.own_after(connection, 0))
        await other.ledger.database.write(lambda to: store.put_heard(to, other.ledger.calendar, b"a", page))
        assert (await other.count()).guessed == 507
        one.prices.write_text("new 1 1 1 1 1")
        used = await one.count()
        assert (used.micro, used.guessed) == (17, 0)


@pytest.mark.parametrize(
    "trace",
    [
        {
            "type": "user",
            "message": {"content": [{"type": "tool_result", "tool_use_id": "t"}]},
            "toolUseResult": {"agentId": "x"},
        },
        {"type": "progress", "data": {"type": "agent_progress", "agentId": "x"}},
    ],
    ids=["result", "interrupted"],
)
async def test_a_cost_is_incomplete_until_the_transcript_of_a_sub_agent_is_there(tmp_path, trace):
    with closing(Machine(tmp_path / "a")) as one:
        write_lines(one.claude / "projects/p/s.jsonl", reply("a", input_tokens=5), {"parentUuid": "a"} | trace)
        assert (await one.count()).unpriced == ("unrecorded use",)
        write_lines(one.claude / "projects/p/s/subagents/agent-x.jsonl", reply("b", input_tokens=2) | {"agentId": "x"})
        used = await one.count()
        assert (used.micro, used.unpriced) == (7, ())


@pytest.mark.parametrize(("time", "exact"), [("10:00", True), ("11:02", False)])
async def test_a_fork_lacks_only_the_sub_agents_that_it_started_itself(tmp_path, time, exact):
    copied = reply("a", input_tokens=5) | {"forkedFrom": {"sessionId": "first"}, "timestamp": "2026-11-25T09:00:00Z"}
    trace = {"parentUuid": "a", "type": "progress", "data": {"agentId": "x"}, "timestamp": f"2026-11-25T{time}:00Z"}
    with closing(Machine(tmp_path / "a")) as one:
        write_lines(one.claude / "projects/p/s.jsonl", copied, trace, reply("b", input_tokens=2))
        assert (not (await one.count()).unpriced) == exact


@pytest.mark.parametrize(("model", "tokens", "exact"), [("gpt-5", 9, True), ("gpt-5.5", 9, False), ("gpt-5", 1, False)])
async def test_a_running_total_over_two_models_or_begun_again_is_incomplete(tmp_path, model, tokens, exact):
    lines = [{"type": "session_meta", "payload": {"id": "s"}}]
    for name, total in (("gpt-5", 5), (model, tokens)):
        count = {"type": "token_count", "info": {"total_token_usage": {"input_tokens": total}}}
        lines += [{"type": "turn_context", "payload": {"model": name}}, {"type": "event_msg", "payload": count}]
    with closing(Machine(tmp_path / "a")) as one:
        write_lines(one.folder / "codex/sessions/2026/11/25/rollout-s.jsonl", *lines)
        used = await one.count()
        assert (used.tokens > 0, not used.unpriced) == (True, exact)


@pytest.mark.parametrize("more", [{}, {"session_id": "s", "thread_source": "subagent"}], ids=["session", "sub-agent"])
async def test_the_running_total_of_a_fork_is_incomplete(tmp_path, more):
    count = {"type": "token_count", "info": {"total_token_usage": {"input_tokens": 5}}}
    lines = [{"type": "turn_context", "payload": {"model": "gpt-5"}}, {"type": "event_msg", "payload": count}]
    with closing(Machine(tmp_path / "a")) as one:
        for meta, marks in (({"id": "s"}, ()), ({"id": "f", "forked_from_id": "s", **more}, ("unrecorded use",))):
            path = one.folder / f"codex/sessions/2026/11/25/rollout-{meta['id']}.jsonl"
            write_lines(path, {"type": "session_meta", "payload": meta}, *lines)
            assert (await one.count()).unpriced == marks


async def test_an_agent_without_transcripts_is_listed_by_its_hook_and_makes_the_sums_incomplete(here, there):
    pasted = '<pasted_content id="cabc">\nFix the tax\n</pasted_content id="cabc">'
    for name, text in (("UserPromptSubmit", pasted), ("Stop", "fixed")):
        event = HookEvent("acme", name, "s", NOON_MS, cwd="/srv/api", text=text)
        here.watcher.observe(event)
        here.ledger.observe(event)
    await here.count()
    (body,) = (state.body for state in here.watcher.listed())
    assert (body.status, body.title, body.last_words, body.cost_micro) == ("your_turn", "Fix the tax", "fixed", None)
    await there.hear(here)
    assert there.ledger.period("day", "api").unpriced == (UNRECORDED,)


async def test_a_sandbox_cannot_take_the_place_of_a_session_outside(here):
    made = Claude("written", at_ms=NOON_MS)
    made.prompt("mine")
    here.watcher.observe(HookEvent("claude", "UserPromptSubmit", "heard", NOON_MS, cwd="/srv/api", text="mine"))
    await here.count(made)
    seen = TranscriptState(cwd="/tree/api", title="of the sandbox", turns=1)
    for name in ("written", "heard", "own", "made-up"):
        stored = sessions_store.StoredSession("claude", name, seen, (), NOON_MS, 0, 0, False, sandboxed=True)
        here.watcher.show_sandboxed(stored, is_current=name != "made-up")
    await here.count()
    titles = {state.body.session: state.body.title for state in here.watcher.listed()}
    assert titles == {"written": "mine", "heard": "mine", "own": "of the sandbox"}
