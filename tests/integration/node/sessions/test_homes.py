"""Recorded transcripts of the real agents, and damaged copies of them, from the files to the stored sessions."""

import json
import os
import shutil
import sqlite3
import sys
import time
from contextlib import closing

import pytest
import trio

from mesh.base.clock import Now
from mesh.base.codec import encode
from node.base.agents.calls import diff_of
from node.base.agents.opencode import database as opencode_db
from node.base.agents.transcript import Kind
from node.sessions.transcripts import ingest, store
from node.sessions.transcripts.transcript_state import TranscriptReducer
from tests.fuzz.targets.sessions import FORMATS, places, take_message
from tests.process.nodes import open_network, until
from tests.released.installation import V0_1_0
from tests.released.wheels import built
from tests.support.fakes.transcripts import START_MS, Claude, Codex, compact, stamp, write
from tests.support.homes import CCUSAGE, RECORDED, SAMPLES, Home, ccusage_tokens, recorded

CLAUDE, CLAUDE_TERMINAL, GEMINI = "878b8a5e", "0e5f4a48", "bb506454"
CODEX_SCRIPTS, CODEX_CALLS, CODEX_TERMINAL = "01a2ab31-87de", "01a2ab31-a6c5", "01a2ab31-d2ba"
OPENCODE, OPENCODE_FORK, OPENCODE_TERMINAL = "ses_d54ce68cfffeqcmwc4embbY8WV", "ses_d54ce3c0", "ses_d54cdc7c"
samples = pytest.mark.parametrize("sample", SAMPLES, ids=lambda sample: sample.write.__name__)


@pytest.fixture
def home(tmp_path):
    with closing(Home(tmp_path)) as made:
        yield made


@pytest.fixture
async def real(home):
    recorded(home.folder)
    await home.read()
    assert home.transcripts.trouble == ""
    return home


@samples
async def test_our_totals_are_the_true_ones(home, sample):
    sample.write(home.folder)
    await home.read()
    assert home.tokens() == sample.true


@pytest.mark.skipif(CCUSAGE is None, reason="not installed: npm install ccusage@18.0.5")
@samples
def test_the_totals_of_ccusage_differ_only_for_a_named_reason(tmp_path, sample):
    sample.write(tmp_path)
    assert ccusage_tokens(tmp_path / "claude") == (sample.ccusage if sample.why else sample.true)


@pytest.mark.parametrize(
    ("name", "tokens", "title", "errors", "edited", "depth"),
    [
        (CLAUDE, (13_000, 1_300, 0, 0), "Tidy the shop", 3, "a.txt", 2),
        (CODEX_SCRIPTS, (11_000, 1_100, 0, 0), "Tidy the shop", 2, "c.txt", 2),
        (CODEX_CALLS, (11_000, 1_100, 0, 0), "Tidy the shop", 2, "c.txt", 2),
        (GEMINI, (87_169, 140, 0, 0), "Tidy the shop", 2, "a.txt", 1),
        (OPENCODE, (19_986 + 6_158, 140, 19_983 + 6_157, 0), "all done", 2, "a.txt", 1),
    ],
)
async def test_a_session_with_edits_errors_and_subagents(real, name, tokens, title, errors, edited, depth):
    found, rows = real.session(name), real.rows(name)
    seen = found.seen
    assert real.tokens(found.agent, name) == tokens
    assert seen.title.startswith(title)
    assert (seen.project, seen.last_words, seen.errors, seen.turn_over, found.bad_lines) == (
        "shop",
        "all done",
        errors,
        True,
        0,
    )
    assert [edit.path for edit in seen.edits] == [f"/home/dev/shop/{edited}"]
    ids = [one.id for one in found.subagents]
    assert [(one.parent, one.ended) for one in found.subagents] == [(None, True), (ids[0], True)][:depth]
    assert [result.subagent for row in rows for result in row.results if result.subagent] == ids[:1]
    calls = [call for row in rows for call in row.calls]
    assert len({call.call_id for call in calls}) == len(calls)
    assert "+one" in diff_of(calls[0].tool, calls[0].input).splitlines()


async def test_sessions_in_terminals_with_titles_refusals_and_failures(real):
    claude, codex, fork, refused = (
        real.session(name).seen for name in (CLAUDE_TERMINAL, CODEX_TERMINAL, OPENCODE_FORK, OPENCODE_TERMINAL)
    )
    assert (claude.title, claude.event, claude.closed, claude.errors, claude.failure) == (
        "my title",
        "interrupted",
        True,
        0,
        None,
    )
    assert [(row.kind, row.failed) for row in real.rows(CLAUDE_TERMINAL)[1:4]] == [(Kind.RETRY, False)] * 2 + [
        (Kind.ENDED, True)
    ]
    assert Kind.RETRY not in [row.kind for row in real.rows(CLAUDE)]
    assert [call.ran for call in real.session(CLAUDE).seen.finished] == [True, True, False, True, False, True]
    assert (codex.title, codex.person, codex.failure[:21]) == ("my title", True, "unexpected status 503")
    assert (fork.failure, real.tokens("opencode", OPENCODE_FORK)) == ("stub says 401", (0, 0, 0, 0))
    assert (refused.event, refused.errors, refused.costs[0].micro) == ("interrupted", 0, 12_552)
    answers = store.decisions_waiting(real.database.reader, 9)
    assert {(one.subject, one.verdict) for one in answers if one.agent != "opencode"} == {
        ("touch x", "deny"),
        ("touch y", "approve"),
    }
    assert [(one.subject, one.verdict) for one in answers if one.agent == "opencode"] == [("touch z", "deny")]
    assert len(store.sessions_since(real.database.reader, 0, 99)) == 13


async def test_reading_while_the_files_grow_gives_the_same_sessions(real, tmp_path_factory):
    with closing(Home(tmp_path_factory.mktemp("growing"))) as growing:
        recorded(growing.folder)
        files = {path: path.read_bytes() for path in growing.folder.glob("*/*/**/*.jsonl")}
        for path in files:
            path.write_bytes(b"")
        for start in range(0, max(map(len, files.values())), 1_500):
            for path, data in files.items():
                with path.open("ab") as file:
                    file.write(data[start : start + 1_500])
            await growing.read(1_000)
        for row in store.sessions_since(real.database.reader, 0, 99):
            grown, whole = growing.session(row.session), real.session(row.session)
            assert (grown.seen, grown.totals, grown.helpers, grown.bad_lines) == (
                whole.seen,
                whole.totals,
                whole.helpers,
                0,
            )
        assert len(store.sessions_since(growing.database.reader, 0, 99)) == 13


async def test_exit_after_an_interruption_is_no_prompt_and_notes_are_no_title(home):
    made = Claude("s")
    made.prompt("<command-name>/model</command-name>\n<command-message>model</command-message>")
    made.prompt("<ide_opened_file>a.py</ide_opened_file>\nfix <b>this</b>, password=hunter2-and-more")
    made.interrupted()
    made.prompt("<command-name>/exit</command-name>\n<command-message>exit</command-message>")
    made.write(home.claude)
    await home.read()
    seen = home.session("s").seen
    assert (seen.turn_over, seen.closed, seen.turns, seen.title) == (
        True,
        True,
        1,
        "fix <b>this</b>, password=<secret>",
    )
    made.title("mine")
    made.lines.append(compact({"type": "ai-title", "aiTitle": "the model's"}))
    made.prompt(
        "<command-message>review</command-message>\n<command-name>/review</command-name>\n"
        "<command-args>12</command-args>"
    )
    made.write(home.claude)
    await home.read()
    seen = home.session("s").seen
    assert (seen.turn_over, seen.closed, seen.title, home.rows("s")[-1].text) == (False, False, "mine", "/review 12")


async def test_a_deleted_transcript_keeps_its_tokens_when_a_new_one_gets_its_inode(home):
    old, new = Claude("old"), Claude("new", at_ms=START_MS + 60_000)
    old.reply()
    new.reply()
    path = old.write(home.claude)
    await home.read()
    path.rename(new.path(home.claude))
    new.write(home.claude)
    await home.read()
    assert (home.session("old").deleted, home.tokens("claude", "old"), home.tokens("claude", "new")) == (
        True,
        (10, 5, 0, 0),
        (10, 5, 0, 0),
    )


async def test_codex_tokens_count_for_the_model_of_their_turn(home):
    made = Codex("a")
    for made.model in ("first", "second"):
        made.start()
        made.usage(10, 1)
    made.write(home.codex)
    await home.read()
    assert [(total.model, total.input) for total in home.session(made.session).totals] == [
        ("first", 10),
        ("second", 10),
    ]


def spoiled(line, value, tried):
    """Yield a record with each of its fields replaced in turn, unless that was tried with a record of the
    same kinds.
    """
    record = json.loads(line)
    kinds = (
        record.get("type"),
        record.get("payload", {}).get("type"),
        record.get("payload", {}).get("item", {}).get("type"),
    )
    for path in list(places(record))[1:]:
        if (kinds, path) not in tried:
            tried.add((kinds, path))
            holder = changed = json.loads(line)
            for step in path[:-1]:
                holder = holder[step]
            holder[path[-1]] = value
            yield path, json.dumps(changed, separators=(",", ":")).encode()


OTHER_VALUES = [[{}], {"\udc00": 1}, None, -1e400, 10**30, "é" * 5_000]


@pytest.mark.parametrize("value", ["a\ud83d", *OTHER_VALUES], ids=lambda v: ascii(v)[:12])
def test_a_bad_value_in_any_field_costs_only_that_field(tmp_path, value):
    tried, counted = set(), {"type", "role", "id", "usage", "tokens", "response_id", "info", "total_token_usage"}
    for agent, form in FORMATS.items():
        for line in (
            line for path in sorted(RECORDED.glob(f"{agent}/*/**/*.jsonl")) for line in path.read_bytes().splitlines()
        ):
            whole = form.parse(line)
            for path, changed in spoiled(line, value, tried) if whole else ():
                reducer, rows = TranscriptReducer(agent, helper=True), form.parse(changed)
                for row in rows:
                    reducer.apply(row)
                    assert "\\ud83d" not in repr(row), path
                encode(reducer.freeze(str))
                if (
                    whole[0].usage
                    and not counted & set(path[-2:])
                    and path not in (("message",), ("payload",), ("data",))
                ):
                    assert rows[0].usage.output == whole[0].usage.output, path
    recorded(tmp_path)
    with closing(sqlite3.connect(tmp_path / "opencode/opencode.db")) as database:
        for message, part in database.execute("SELECT m.data, p.data FROM message m JOIN part p ON message_id=m.id"):
            for _, changed in spoiled(message, value, tried):
                take_message(changed + b"\n" + part.encode())
            for _, changed in spoiled(part, value, tried):
                take_message(message.encode() + b"\n" + changed)


async def test_a_byte_that_is_not_utf8_costs_one_character(home):
    made = Claude("s")
    made.reply("café")
    made.write(home.claude).write_bytes(made.text.encode("latin-1"))
    await home.read()
    assert (home.session("s").seen.last_words, home.tokens()) == ("caf\ufffd", (10, 5, 0, 0))


async def test_opencode_is_followed_while_it_writes(real):
    at_ms, before = 1_798_169_000_000, real.session(OPENCODE).seen
    with closing(sqlite3.connect(real.opencode / "opencode.db", isolation_level=None)) as writer:

        async def put(number, message, part):
            row = (OPENCODE, at_ms + number, at_ms + writer.total_changes)
            writer.execute("REPLACE INTO message VALUES(?,?,?,?,?)", (f"m{number}", *row, json.dumps(message)))
            writer.execute(
                "REPLACE INTO part VALUES(?,?,?,?,?,?)", (f"p{number}", f"m{number}", *row, json.dumps(part))
            )
            (done,) = await real.read()
            assert (done.files, done.lines <= 2) == (1, True)
            return real.session(OPENCODE).seen

        prompt, reply = ({"role": role, "time": {"created": at_ms}} for role in ("user", "assistant"))
        call = {
            "type": "tool",
            "tool": "bash",
            "callID": "c",
            "state": {"status": "running", "input": {"command": "make"}},
        }
        assert (await put(1, prompt, {"type": "text", "text": "more"})).event == "prompt"
        assert (await put(2, reply, {"type": "step-start"})).event == "prompt"
        assert [one.subject for one in (await put(2, reply, call)).open_calls] == ["make"]
        assert len((await put(3, prompt, {"type": "text", "text": "queued"})).open_calls) == 1
        call["state"]["status"] = "error"
        assert (await put(2, reply, call)).open_calls == ()
        seen = await put(
            2, reply | {"time": {"created": at_ms, "completed": at_ms}, "tokens": {"output": 7, "reasoning": 3}}, call
        )
        assert (seen.turns - before.turns, seen.errors - before.errors, real.tokens("opencode", OPENCODE)[1]) == (
            3,
            1,
            150,
        )
        writer.execute("UPDATE session SET title=CAST(x'61ff' AS TEXT), time_updated=? WHERE id=?", (at_ms, OPENCODE))
        writer.execute("DELETE FROM session WHERE id LIKE ?", (f"{OPENCODE_TERMINAL}%",))
        await real.read(1_000)
    assert (real.session(OPENCODE).seen.title, real.session(OPENCODE_TERMINAL).deleted) == ("a\ufffd", True)
    real.close()
    real.open()
    assert [done.files for done in await real.read()] == [0]


async def test_a_long_opencode_session_is_read_in_parts_and_its_database_stays_as_it_is(home, monkeypatch):
    monkeypatch.setattr(opencode_db, "MESSAGES_MAX", 2)
    recorded(home.folder)
    before = (home.opencode / "opencode.db").read_bytes()
    assert len(await home.read()) == 4
    assert (home.tokens("opencode", OPENCODE)[1], home.session(OPENCODE).seen.costs[0].micro) == (140, 80_532)
    assert (home.opencode / "opencode.db").read_bytes() == before


@pytest.mark.parametrize("content", [b"junk" * 999, b""], ids=["junk", "no tables"])
async def test_a_damaged_opencode_database_is_named_and_costs_nothing_else(real, content):
    (real.opencode / "opencode.db").write_bytes(content)
    Claude("new").write(real.claude)
    await real.read(1_000)
    assert "opencode.db" in real.transcripts.trouble
    assert not real.session(OPENCODE).deleted
    assert not real.session("new").deleted


async def test_an_old_session_of_a_long_scan_gets_its_texts_when_it_is_listed(home, monkeypatch):
    monkeypatch.setattr(ingest, "BRIEF_AFTER", 2)
    for number in range(4):
        made = Claude(f"s{number}", at_ms=START_MS - (9 + number) * store.DAY_MS)
        made.prompt("the task")
        made.reply()
        made.write(home.claude)
    await home.read()
    assert (home.session("s3").seen.title, home.tokens()) == (None, (40, 20, 0, 0))
    assert [done.files for done in await home.read()] == [1]
    assert (home.session("s3").seen.title, home.tokens()) == ("the task", (40, 20, 0, 0))


@samples
async def test_a_brief_reading_has_the_same_totals_times_turns_and_answers(tmp_path, monkeypatch, sample):
    sample.write(tmp_path)
    made = Claude("answers")
    first, second = made.call(arguments={"command": "one"}), made.call(arguments={"command": "two"})
    made.approved(first)
    made.denied(second)
    made.result(made.call())
    made.write(tmp_path / "claude")
    found = []
    for after in (0, 99):
        monkeypatch.setattr(ingest, "BRIEF_AFTER", after)
        with closing(Home(tmp_path)) as home:
            home.now = Now(START_MS + 99 * store.DAY_MS, 0)
            await home.read()
            assert (home.session("answers").seen.last_words is None) == (after == 0)
            rows = store.sessions_since(home.database.reader, 0, 99)
            sessions = [
                (row, (one := home.session(row.session)).totals, one.seen.turns, one.seen.costs) for row in rows
            ]
            found.append((sessions, store.decisions_waiting(home.database.reader, 99)))
        (tmp_path / "sessions.db").unlink()
    assert found[0] == found[1]


RELEASED_SCAN = """
import pathlib, trio
from mesh.base.clock import Now
from mesh.base.db import Database
from node.sessions import store, watch
assert "/released/" in store.__file__
here = pathlib.Path.cwd()
trio.run(watch.Watcher(Database(here / "sessions.db", store.SCHEMA), here / "claude", here / "codex", 24, str, lambda: Now(0, 0)).scan_once)
"""  # noqa: E501


async def test_the_database_of_the_first_release_opens_whole(tmp_path):
    recorded(tmp_path)
    wheel = built(V0_1_0)
    shutil.unpack_archive(wheel, tmp_path / "released", "zip")
    await trio.run_process(
        [sys.executable, "-c", RELEASED_SCAN], cwd=tmp_path, env=os.environ | {"PYTHONPATH": f"{tmp_path}/released"}
    )
    next(tmp_path.glob(f"claude/projects/*/{CLAUDE_TERMINAL}*.jsonl")).unlink()
    with closing(Home(tmp_path)) as home:
        assert home.session(CLAUDE).seen.last_words is None
        await home.read()
        gone, kept = home.session(CLAUDE_TERMINAL), home.session(CLAUDE)
        assert (gone.deleted, gone.seen.title, home.tokens()) == (True, None, (14_000, 1_400, 0, 0)), (
            "its use counts, and its words go with it"
        )
        assert (kept.seen.last_words, kept.helpers, len(kept.subagents)) == ("all done", 2, 2)


def test_gemini_and_opencode_appear_in_the_fleet(tmp_path):
    with open_network(tmp_path) as network:
        node = network.node("mini")
        recorded(node.user)
        (node.user / "gemini").rename(node.user / ".gemini")
        for path in node.user.glob(".gemini/**/*.jsonl"):
            path.write_text(path.read_text().replace("2026-12-25T03", stamp(int(time.time() - 7_200) * 1000)[:13]))
        with closing(sqlite3.connect(node.user / "opencode/opencode.db")) as database, database:
            database.execute(
                "UPDATE message SET data=json_replace(data, '$.time.completed', ?)", (int(time.time()) * 1000,)
            )
        node.settings += '[sessions]\nopencode_dir = "~/opencode"\n'
        node.up()
        rows = {row["session"][:12]: row for row in until("they are listed", lambda: node.ask("fleet", "--all"))}
        shown = [
            (row["agent"], row["status"], row["tokens"]["output"], row["title"][:8])
            for row in (rows[f"{GEMINI}-5c3"], rows[OPENCODE[:12]])
        ]
        assert shown == [("gemini", "ended", 140, "Tidy the"), ("opencode", "ended", 140, "all done")]
        assert "Tidy the shop" in node.run("session", "show", OPENCODE).out


def minimal(home, agent, sent="3", at=START_MS):
    """Write the session ``s`` with one reply of 4 output tokens, in as few fields as possible."""
    usage = {"input_tokens": "SENT", "output_tokens": 4}
    path, *lines = {
        "claude": ("projects/p/s.jsonl", {"type": "assistant", "message": {"id": "m", "usage": usage}}),
        "codex": (
            "sessions/rollout-renamed.jsonl",
            {"type": "session_meta", "payload": {"id": "s"}},
            {"type": "token_usage_record", "payload": {"response_id": "m", "usage": usage}},
        ),
        "gemini": (
            "tmp/p/chats/a.jsonl",
            {"sessionId": "s"},
            {"type": "gemini", "id": "m", "tokens": {"input": "SENT", "output": 4}},
        ),
        "copilot": (
            "session-state/s/events.jsonl",
            {"type": "session.usage_record", "id": "m", "data": {"usage": {"inputTokens": "SENT", "outputTokens": 4}}},
        ),
        "pi": (
            "sessions/p/time_s.jsonl",
            {"type": "message", "id": "m", "message": {"role": "assistant", "usage": {"input": "SENT", "output": 4}}},
        ),
    }[agent]
    text = "".join(json.dumps(line | {"timestamp": stamp(at)}) + "\n" for line in lines)
    write(home.folder / agent / path, text.replace('"SENT"', sent), START_MS)


@pytest.mark.parametrize("agent", FORMATS)
@pytest.mark.parametrize("sent", ['"many"', "9" * 5_000], ids=["text", "huge"])
async def test_a_bad_token_count_costs_only_that_count(home, agent, sent):
    minimal(home, agent, sent)
    await home.read()
    assert (home.tokens(agent), home.session("s").bad_lines, home.session("s").seen.person) == ((0, 4, 0, 0), 0, None)


@pytest.mark.parametrize("agent", FORMATS)
async def test_a_time_in_the_future_does_not_keep_a_session_active(home, agent):
    minimal(home, agent, at=START_MS + 40_000 * store.DAY_MS)
    await home.read()
    assert (home.session("s").last_active_ms, home.tokens(agent)) == (START_MS, (3, 4, 0, 0))


async def test_the_title_of_a_pasted_prompt_is_its_text(home):
    made = Claude("s")
    made.prompt('<pasted_content id="3401">\nFix the tax\n</pasted_content id="3401">\n')
    made.write(home.claude)
    await home.read()
    assert home.session("s").seen.title == "Fix the tax"


@pytest.mark.parametrize("agent", FORMATS)
@pytest.mark.parametrize("sent", ['"3"', "3.0"])
async def test_a_token_count_in_another_notation_is_read(home, agent, sent):
    minimal(home, agent, sent)
    await home.read()
    assert home.tokens(agent) == (3, 4, 0, 0)


async def test_lines_that_end_with_a_carriage_return_are_read(home):
    made = Claude("s")
    made.prompt()
    made.reply()
    write(made.path(home.claude), made.text.replace("\n", "\r"), START_MS)
    await home.read()
    assert (home.tokens(), len(home.rows("s"))) == ((10, 5, 0, 0), 2)
