"""What every agent's part ``sessions`` must give, on transcripts that the real agents wrote."""

import json
import sqlite3
from contextlib import closing
from dataclasses import replace

import pytest

from node.base.agents.calls import diff_of
from node.base.agents.pricing import PRICES, cost_of
from node.base.agents.transcript import Kind
from node.limits.spend.entries import priced, settle
from node.sessions.status.conflicts_and_unguarded import GRACE_MS, GuardCheck
from node.sessions.status.fold import Evidence, fold
from node.sessions.status.status_rules import Life
from node.sessions.transcripts import store, token_usage
from tests.fuzz.targets.sessions import take_message
from tests.integration.node.sessions.test_homes import OTHER_VALUES, spoiled
from tests.support.homes import AGENTS, Home, recorded

# In each of these sessions the agent is told "Tidy the shop", writes "one" to a file, makes calls that fail, starts a
# sub-agent if it can, and says "all done". The output tokens are the stand-in's: a fixed number for each request.
TIDY = {
    "claude": ("878b8a5e", 1_300),
    "codex": ("01a2ab31-a6c5", 1_100),
    "gemini": ("bb506454", 140),
    "opencode": ("ses_d2dd64633", 200),
    "copilot": ("3b3463c3", 180),
    "pi": ("01a2d25a-681a", 500),
}
UPGRADED, FORK, INTERRUPTED, IN_TERMINAL = "ses_d2dd6817d", "ses_d2dd636f9", "ses_d2dd63242", "41ef3649"
ALIVE = Life("alive", children_known=True)
agents = pytest.mark.parametrize("agent", AGENTS)


@pytest.fixture
async def home(tmp_path):
    recorded(tmp_path, "opencode2.sql")
    with closing(Home(tmp_path)) as made:
        await made.read()
        assert made.transcripts.trouble == ""
        yield made


def evidence(found):
    return Evidence(found.seen, ALIVE, found.last_active_ms, subagents=found.subagents)


def status(found):
    return fold(evidence(found), found.last_active_ms + 10_000)


def charged(home, prefix):
    """Return the ledger's entries for a session."""
    (account,) = (one for one in token_usage.changed(home.database.reader, 99, 0) if one.session.startswith(prefix))
    return settle({}, priced(account.tallies, PRICES, account.stated_models), account.stated_micro).values()


async def change(home, script):
    with closing(sqlite3.connect(home.opencode / "opencode.db")) as database:
        database.executescript(script)
    await home.read(1_000)


@agents
async def test_a_session_has_its_conversation_status_and_tokens_also_after_a_restart(home, agent):
    name, output = TIDY[agent]
    found, rows = home.session(name), home.rows(name)
    assert (found.agent, found.seen.project, found.seen.last_words, found.bad_lines) == (agent, "shop", "all done", 0)
    assert next(row.text for row in rows if row.kind is Kind.PROMPT and row.text).startswith("Tidy the shop")
    first = next(call for row in rows for call in row.calls)
    assert "+one" in diff_of(first.tool, first.input).splitlines()
    assert [edit.path.rpartition("/")[0] for edit in found.seen.edits] == ["/home/dev/shop"]
    assert (status(found).word, found.seen.errors > 1, home.tokens(agent, name)[1]) == ("your_turn", True, output)
    assert sum(one.tokens for one in charged(home, name)) == sum(home.tokens(agent, name))
    home.close()
    home.open()
    assert ([done.files for done in await home.read()], home.session(name)) == ([0], found)


@agents
async def test_a_session_is_unguarded_only_if_no_hook_reported_a_call_that_ran(home, agent):
    found = home.session(TIDY[agent][0])
    key, now_ms = (agent, found.session), found.last_active_ms
    calls = [call for one in (found, *found.subagents) for call in one.seen.finished if call.ran]

    def is_unguarded(heard):
        check = GuardCheck()
        check.expected_ms[agent] = 1
        check.is_unguarded(key, evidence(found), now_ms)  # The events may arrive after the lines.
        for call in heard:
            check.hear(key, call.call_id, call.at_ms)
        return check.is_unguarded(key, evidence(found), now_ms + GRACE_MS)

    nameless = [replace(call, call_id="") for call in calls]
    earlier = [replace(call, at_ms=call.at_ms - 300_000) for call in nameless]
    assert list(map(is_unguarded, (calls, nameless, earlier, []))) == [False, False, True, True]


async def test_opencode_2_has_subagents_forks_failures_and_its_own_prices(home):
    found = home.session(TIDY["opencode"][0])
    assert [(one.kind, one.title, one.ended) for one in found.subagents] == [("general", "Look around", True)]
    assert (home.session(FORK).seen.failure, home.session(FORK).totals) == ("stub says 401", ())
    assert home.session(INTERRUPTED).seen.event == "interrupted"
    sent, output, _, _ = home.tokens("opencode", found.session)
    micro = 3 * sent + 15 * output  # The prices in opencode's settings.
    assert [(one.micro, one.unpriced) for one in charged(home, found.session)] == [(micro, False)]
    assert cost_of(found.totals, PRICES, found.seen.costs).micro == micro


async def test_a_session_that_both_versions_of_opencode_have_counts_once_and_follows_the_later(home):
    assert (home.tokens("opencode", UPGRADED)[1], status(home.session(UPGRADED)).word) == (40, "your_turn")
    await change(home, "UPDATE session SET title='renamed in version 1', time_updated=time_updated + 999999")
    assert (home.session(UPGRADED).seen.title, home.tokens("opencode", UPGRADED)[1]) == ("renamed in version 1", 40)
    await change(home, "DROP TABLE session; DROP TABLE message; DROP TABLE part")
    assert (home.session(UPGRADED).seen.title, home.session(UPGRADED).seen.costs[0].micro) == ("old done", 24_030)


async def test_opencode_2_is_read_alike_from_its_table_of_parts_and_with_a_bad_value_in_any_field(home):
    before, tried = home.rows(TIDY["opencode"][0]), set()
    with closing(sqlite3.connect(home.opencode / "opencode.db")) as database:
        messages = database.execute("SELECT data FROM session_message").fetchall()
    for value in OTHER_VALUES:
        tried.clear()
        for _, changed in (one for (data,) in messages for one in spoiled(data, value, tried)):
            take_message(changed)
    await change(
        home,
        "INSERT INTO session_part SELECT m.id, session_id, key, '', NULL, 0, 0, value "
        "FROM session_message m, json_each(data, '$.content'); "
        "UPDATE session_message SET data=json_remove(data, '$.content')",
    )
    assert home.rows(TIDY["opencode"][0]) == before


async def test_pi_has_its_edits_and_own_prices_and_a_fork_counts_only_what_is_new(home):
    name, fork = TIDY["pi"][0], home.session("01a2d25a-d85b")
    (edit,) = (call for row in home.rows(name) for call in row.calls if call.tool == "edit")
    assert diff_of(edit.tool, edit.input).endswith("-one\n+two")
    reply_micro = 3 * 1_000 + 15 * 100  # The prices in pi's settings.
    assert [(one.micro, one.unpriced) for one in charged(home, name)] == [(5 * reply_micro, False)]
    assert (fork.seen.forked, cost_of(fork.totals, PRICES, fork.seen.costs).micro) == (True, reply_micro)


async def test_pi_is_charged_for_summaries_work_in_tools_and_a_warm_cache(home):
    name = TIDY["pi"][0]
    (path,) = home.folder.glob(f"pi/sessions/*/*{name}*.jsonl")
    before = home.session(name)
    last = json.loads(path.read_text().splitlines()[-1])

    def used(usd, **tokens):
        return {"usage": {**tokens, "cost": {"total": usd}}}

    result = {"role": "toolResult", "toolCallId": "call", "content": [], **used(4, input=40, output=4)}
    entries = [
        {"type": "compaction", **used(1, input=10, output=1)},
        {"type": "branch_summary", **used(2, input=20, output=2)},
        {"type": "message", "message": result},
        {"type": "usage", "kind": "cache_warm", "model": "other", **used(8, cacheRead=50_000)},
    ]
    with path.open("a") as file:
        for number, entry in enumerate(entries):
            print(json.dumps({**entry, "id": str(number), "timestamp": last["timestamp"]}), file=file)
    await home.read(1_000)
    after = home.session(name)
    wanted_micro = 5 * (3 * 1_000 + 15 * 100) + 15_000_000
    assert cost_of(after.totals, PRICES, after.seen.costs).micro == wanted_micro
    assert sum(entry.micro for entry in charged(home, name)) == wanted_micro
    assert not any(entry.unpriced for entry in charged(home, name))
    assert (after.seen.context_tokens, after.seen.model) == (before.seen.context_tokens, before.seen.model)


async def test_copilot_has_a_title_dialogs_and_no_price_on_a_subscription(home):
    found, (path,) = home.session(IN_TERMINAL), home.folder.glob(f"copilot/*/{IN_TERMINAL}*/events.jsonl")
    lines = path.read_text().splitlines(keepends=True)
    own = json.loads(lines[-1])["data"]["providerModelMetrics"][0]["metrics"]["usage"]
    read = own["cacheReadTokens"]
    micro = int(3 * (own["inputTokens"] - read) + 0.3 * read + 15 * own["outputTokens"])
    assert (found.seen.title, found.seen.closed, cost_of(found.totals, PRICES).micro) == ("my title", True, micro)
    for event, word in (("user.message", "working"), ("permission.requested", "needs_you"), ("abort", "your_turn")):
        end = next(at for at, line in enumerate(lines) if json.loads(line)["type"] == event)
        path.write_text("".join(lines[: end + 1]).replace('"isByok":true', '"isByok":false'))
        await home.read(1_000)
        assert status(home.session(IN_TERMINAL)).word == word
    cost = cost_of(store.totals_of(home.database.reader, "copilot", found.session), PRICES)
    assert (cost.micro, cost.unpriced) == (None, ("claude-sonnet-4.5:copilot",))
