"""The search of one machine: what matches, what a secret changes, and what happens at its bounds."""

from __future__ import annotations

import json
import os
import random
import sys
import tempfile
from collections.abc import Iterator
from contextlib import closing
from dataclasses import replace
from pathlib import Path
from types import ModuleType
from typing import Any

import pytest
import trio
from hypothesis import example, given
from hypothesis import strategies as st

from hive.redaction.redact import redact
from mesh.base.clock import read_clock
from mesh.base.db import Connection, Database
from node.base.messages.search import AskSearch, Counts, SearchEnd
from node.base.messages.sessions import PARTS_MAX, TIME_MS_MAX
from node.sessions.conversations import Conversations, Source
from node.sessions.search import candidates, ranking, scan
from node.sessions.search.candidates import Finder, Transcript, literal
from node.sessions.search.query import Message, messages_of, snippet_of, words_of
from node.sessions.search.scan import Found, Scanner
from node.sessions.search.search import Search
from node.sessions.show.turns import redacted_prose
from node.sessions.transcripts import ingest, store
from node.sessions.transcripts.reader import zstd
from node.sessions.watcher import Watcher
from tests.support.fakes.transcripts import START_MS, Claude, Codex
from tests.support.homes import AGENTS, recorded

TOKEN = "ghp_" + "a1B2c3D4e5F6" * 3
WHOLE = SearchEnd(None, 0, loading=False)


def whole(agent: str, path: Path) -> Transcript:
    return Transcript(Source(agent, [str(path)]), range(TIME_MS_MAX), 0)


def snippet(query: str, *messages: str, escaped: bool = False) -> str | None:
    made = Claude("s")
    for text in messages:
        made.reply(text)
    made.lines = [json.dumps(json.loads(line), ensure_ascii=escaped) for line in made.lines]
    search: Search[None] = Search(AskSearch(query, 1, None, 0, TIME_MS_MAX), redact, lambda: None)
    with tempfile.TemporaryDirectory() as folder:
        search.add(None, whole("claude", made.write(Path(folder))))
    return search.hits[0].message.text if search.hits else None


@pytest.mark.parametrize(
    ("query", "text"),
    [
        ("STRASSE", "die Straße"),
        ("οδός", "ΟΔΌΣ"),
        ("istanbul ısı", "İSTANBUL ISI"),
        ("ошибка", "ОШИБКА округления"),
        ("café", "cafe\N{COMBINING ACUTE ACCENT}"),
        ("データ", "ﾃﾞｰﾀを読む"),
        ("舍入", "价格舍入错误"),
        ("ราคา", "ปัดเศษราคาขึ้น"),
        ('a.*b (x "y" \\d %_ -z OR', 'a.*b (x "y" \\d %_ -z or'),
        ("~/code/shop", "it is in /home/ana/code/shop"),
        ("failed", "fai\x1b[31mled"),
        ("failed", "f\ba\x7fi\N{SOFT HYPHEN}led"),
        ("/", "a / b"),
    ],
)
def test_case_script_and_signs_are_no_obstacle(query: str, text: str):
    assert snippet(query, text)
    assert snippet(query, text, escaped=True)


def test_all_words_must_be_in_one_message_and_none_is_a_pattern():
    assert [snippet(query, "round prices", "half up") for query in ("round up", "r.und", "round*")] == [None] * 3


def test_the_excerpt_shows_where_the_words_stand_together():
    found = snippet("round prices", "prices " + "ß ﬃ " * 500 + "we Round\n prices up " + "x " * 500)
    assert found is not None
    assert (found[0], found[-1], found.index("we Round prices up") < 32) == ("…", "…", True)


PIECES = [TOKEN, "password=hunter2secret", "ana@example.com", "/home/ana/x", "8.8.8.8", "https://u:pw@host/", "token"]
PIECES += ["<secret>", "~", "…", "...", " ", "\n", "user", "'", "\u200b", "\u0301", "\u0338", "\x1b[0m", "İ", "<", ">"]


@given(st.lists(st.sampled_from(PIECES), max_size=6).map("".join), st.booleans(), st.integers(0, 90), st.integers(1, 9))
@example("password=hunter2secret", True, 16, 6)
@example("\n\u0301", False, 0, 2)
@example("<secret>\u0338", False, 8, 1)
def test_a_result_depends_only_on_the_redacted_text(text: str, from_raw: bool, start: int, length: int):
    redacted = redacted_prose(text, redact)
    source = text if from_raw else redacted
    query = source[start % (len(source) or 1) :][:length]
    if words := words_of(query):
        assert snippet(query, text) == snippet_of(redacted, words)


def test_secrets_that_match_do_not_push_out_a_hit():
    assert snippet("a1b2", "row a1b2", *[f"use {TOKEN}"] * 200) == "row a1b2"


@pytest.mark.parametrize("block_bytes", [100, candidates.BLOCK_BYTES])
def test_skipping_lines_loses_no_message(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, block_bytes: int):
    monkeypatch.setattr(candidates, "BLOCK_BYTES", block_bytes)
    monkeypatch.setattr(candidates, "BATCH_BYTES", block_bytes)
    recorded(tmp_path)
    made = Claude("odd")
    for _ in range(2):
        made.result(made.call("Bash", {"command": "ls"}), "x" * 2_000)
    made.prompt("after a torn line")
    made.lines[-2:] = [made.lines[-2][:1_500] + made.lines[-1]]
    made.prompt('{"type":"progress","content":[{"type":"tool_result"}]}')
    made.call("Bash", {"command": "git fetch --progress; grep '\"tool_use_id\":' log"})
    blocks = [{"type": "thinking", "thinking": "x" * 2_000}, {"type": "text", "text": "after thinking"}]
    made.add("assistant", message={"role": "assistant", "content": blocks})
    made.write(tmp_path / "claude")
    finder = Finder([b"."], lambda: None)
    for agent in AGENTS:
        for path in (tmp_path / agent).rglob("*.jsonl"):
            transcript = whole(agent, path)
            every = [message for row in transcript.source.rows() for message in messages_of(row, 0, commands=True)]
            kept = [one for batch in finder.each_batch(transcript) for one in batch.candidates]
            assert [message for one in kept for message in one.messages()] == every


@pytest.mark.parametrize(("flags", "is_installed"), [("fpu sse2 pni cx16", True), ("sse4_2 popcnt", False)])
def test_a_machine_that_cannot_run_hyperscan_finds_the_same(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, flags: str, is_installed: bool
):
    def find_all() -> list[object]:
        finder = Finder([*map(ranking.term_pattern, ("shop", "tidi", "echo")), literal("ALL DONE")], lambda: None)
        transcripts = [whole(agent, path) for agent in AGENTS for path in sorted((tmp_path / agent).rglob("*.jsonl"))]
        batches = [batch for transcript in transcripts for batch in finder.each_batch(transcript)]
        return [(batch.length, one.found, one.messages()) for batch in batches for one in batch.candidates]

    recorded(tmp_path)
    expected = find_all()
    (tmp_path / "cpuinfo").write_text(f"processor\t: 0\nflags\t\t: {flags}\n")
    monkeypatch.setattr(candidates, "CPU_INFO", str(tmp_path / "cpuinfo"))
    # Any use of the empty stand-in fails; the real one would end the process on that processor.
    monkeypatch.setitem(sys.modules, "hyperscan", ModuleType("hyperscan") if is_installed else None)
    assert find_all() == expected != []


def test_the_lines_around_one_that_is_too_long_are_searched(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(candidates, "BLOCK_BYTES", 300)
    monkeypatch.setattr(candidates, "LINE_BYTES_MAX", 2_000)
    found = [snippet(word, "before", "within " * 900, "after") for word in ("before", "within", "after")]
    assert found == ["before", None, "after"]


@pytest.mark.parametrize(
    "text",
    [
        "retry retries hoping possibility possibly using ties dying agreed sizing y e",
        'MockClock HTTPServer2go snake_case fooBar_baz x\ny\tz "key": 3rd',
        "ÜBER Größe ﬁle ปัดเศษราคาขึ้น 价格舍入 가격이 Mock\N{SOFT HYPHEN}Clock",
    ],
)
def test_each_term_of_a_text_matches_its_pattern(text: str):
    for word in (text, *text.split()):
        terms = sorted(set(ranking.text_terms(word)))
        finder = Finder([*map(ranking.term_pattern, terms)], lambda: None)
        found = finder.found_in(Message(0, True, word))
        assert [term for number, term in enumerate(terms, 1) if number not in found] == []


@pytest.fixture
def scanner(tmp_path: Path) -> Iterator[Scanner]:
    database = Database(tmp_path / "sessions.db", store.SCHEMA)
    folders = {agent: [tmp_path / agent] for agent in AGENTS}
    watcher = Watcher(database, folders, 24, redact, read_clock)
    yield Scanner(Conversations(database, watcher, redact))
    database.close()


async def search(scanner: Scanner, text: str, limit: int = 20, until_ms: int = TIME_MS_MAX) -> Found:
    while (await scanner.conversations.watcher.scan_once()).more:
        pass
    return await scanner.search(AskSearch(text, limit, None, 0, until_ms))


def write_days(folder: Path, count: int) -> None:
    for day in range(count):
        made = Claude(f"day-{day}", at_ms=START_MS - (count - day) * store.DAY_MS)
        made.prompt("pelicans")
        made.write(folder / "claude")


async def test_the_words_of_the_four_real_agents_are_found_and_are_in_the_turns(scanner: Scanner, tmp_path: Path):
    recorded(tmp_path)
    for text, by_person in (("tidy the SHOP", True), ("all done", False)):
        found = await search(scanner, text)
        assert ({hit.session.agent for hit in found.hits}, found.end) == (set(AGENTS), WHOLE)
        for hit in found.hits:
            parts = await scanner.conversations.last_parts(hit.session.agent, hit.session.session, "", PARTS_MAX)
            assert any(text.lower() in part.text.lower() for part in parts)
            assert (hit.by_person, bool(hit.session.title)) == (by_person, True)


async def test_the_newest_matches_count_and_not_the_newest_sessions(
    scanner: Scanner, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr(scan, "_PAGE_ROWS", 2)
    write_days(tmp_path, 5)
    long = Claude("long", at_ms=START_MS - 9 * store.DAY_MS)
    long.prompt("pelicans")
    long.at_ms = START_MS
    long.prompt("something else")
    long.write(tmp_path / "claude")
    assert [hit.session.session for hit in (await search(scanner, "pelicans", 3)).hits] == ["day-4", "day-3", "day-2"]
    assert [hit.session.session for hit in (await search(scanner, "pelicans")).hits][-2:] == ["day-0", "long"]


async def test_a_transcript_that_grew_or_was_deleted_since_the_last_search(scanner: Scanner, tmp_path: Path):
    made = Claude("s")
    for text in ("one pelican", "two pelicans"):
        made.prompt(text)
        path = made.write(tmp_path / "claude")
        assert [hit.snippet for hit in (await search(scanner, "pelican")).hits] == [text]
    path.unlink()
    assert await search(scanner, "pelican") == Found([], WHOLE)


async def test_escaped_text_is_found(scanner: Scanner, tmp_path: Path):
    made = Claude("s")
    made.prompt("Größe 🐧")
    made.lines = [json.dumps(json.loads(line)) for line in made.lines]
    made.write(tmp_path / "claude")
    assert [hit.snippet for hit in (await search(scanner, "🐧 GRÖSSE")).hits] == ["Größe 🐧"]


async def test_a_search_that_runs_out_of_time_says_where_to_go_on(scanner: Scanner, tmp_path: Path):
    write_days(tmp_path, 3)
    cut = await search(replace(scanner, search_s=0), "pelicans")
    assert cut.end.stopped_ms is not None
    assert (len(cut.hits), len((await search(scanner, "pelicans", until_ms=cut.end.stopped_ms)).hits)) == (0, 3)


async def test_transcripts_that_are_not_read_yet_or_damaged_are_reported(scanner: Scanner, tmp_path: Path):
    made = Codex("packed")
    made.start("pelicans")
    path = made.write(tmp_path / "codex")
    packed = path.rename(f"{path}.zst")
    packed.write_bytes(zstd.compress(packed.read_bytes()))
    assert (await scanner.search(AskSearch("pelicans", 1, None, 0, TIME_MS_MAX))).end.loading
    assert [len((await search(scanner, "pelicans")).hits) for _ in range(2)] == [1, 1]
    os.truncate(packed, 30)
    assert await scanner.search(AskSearch("pelicans", 1, None, 0, TIME_MS_MAX)) == Found(
        [], replace(WHOLE, unreadable=1)
    )


async def test_a_quick_search_takes_a_whole_step(scanner: Scanner):
    start_s = trio.current_time()
    await scanner.search(AskSearch("pelicans", 1, None, 0, TIME_MS_MAX))
    assert trio.current_time() - start_s >= scan.STEP_S


async def rank(scanner: Scanner, text: str, **options: Any) -> Found:
    while (await scanner.conversations.watcher.scan_once()).more:
        pass
    request = AskSearch(text, 20, None, 0, TIME_MS_MAX, ranking.question_terms(text), 21, 20)
    found = await scanner.search(replace(request, **options))
    return Found(found.ranked, found.end)


def write_prompts(folder: Path, session: str, *texts: str) -> Path:
    made = Claude(session)
    for text in texts:
        made.prompt(text)
    return made.write(folder / "claude")


@pytest.mark.parametrize(
    ("question", "text"),
    [
        ("Why were the retries failing?", "one retry fails"),
        ("which clock?", "use MockClock"),
        ("Почему ошибки округления?", "ОШИБКА при округлении"),
        ("为什么价格舍入有问题", "修复舍入错误"),
        ("猫はどこですか", "黒猫がいる"),
        ("가격을 어떻게 바꿨나요", "가격이 틀렸다"),
        ("ทำไมราคาผิด", "ปัดเศษราคาขึ้น"),
        ("कीमत क्यों बदली?", "नई कीमत।"),
        ("لماذا تغير السعر؟", "السعر خطأ"),
    ],
)
async def test_a_question_finds_its_session_in_any_script(scanner: Scanner, tmp_path: Path, question: str, text: str):
    write_prompts(tmp_path, "right", "hello", "filler " * 60 + text)
    write_prompts(tmp_path, "wrong", "why were the others, which 为什么 ですか काम")
    (hit,) = (await rank(scanner, question)).hits
    assert hit.snippet.endswith(text)


async def test_sessions_are_in_the_order_of_sqlites_bm25(scanner: Scanner, tmp_path: Path):
    chance = random.Random(1)
    with closing(Connection(":memory:")) as index:
        index.execute("CREATE VIRTUAL TABLE texts USING fts5(body)")
        for number in range(20):
            texts = ["sand"] * chance.randrange(1, 60)
            if number < 8:  # Both words are equally rare, since SQLite weighs rarity a little differently.
                texts += ["pelican"] * chance.randrange(1, 6) + ["walrus"] * chance.randrange(1, 6)
            write_prompts(tmp_path, str(number), *texts)
            index.execute("INSERT INTO texts(rowid, body) VALUES (?, ?)", (number, " ".join(texts)))
        expected = [str(row[0]) for row in index.execute("SELECT rowid FROM texts('pelican OR walrus') ORDER BY rank")]
    assert [hit.session.session for hit in (await rank(scanner, "pelican walrus")).hits] == expected


async def test_no_count_of_a_ranking_depends_on_a_secret(scanner: Scanner, tmp_path: Path):
    answers = []
    for secret in ("hunter2secret", "other9-longer-value"):
        made = Claude("s")
        made.prompt(f"deploy with password={secret}")
        made.call("Bash", {"command": f"deploy --password={secret}"})
        made.call("Bash", {"command": "x " * 985 + f"https://ana:{secret}/past-the-cut@host/"})
        made.write(tmp_path / "claude")
        write_prompts(tmp_path, "only masked", *[f"password={secret}"] * 3)
        answers.append(await rank(scanner, "deploy hunter2secret secret"))
    assert answers[0] == answers[1]
    assert answers[0].hits[0].counts.terms == (2, 0, 0)


async def test_the_commands_of_the_real_agents_are_ranked(scanner: Scanner, tmp_path: Path):
    recorded(tmp_path)
    hits = (await rank(scanner, "echo ls cat touch false")).hits
    assert {hit.session.agent for hit in hits if hit.snippet.startswith("$ ")} == set(AGENTS)


async def test_totals_have_only_the_chosen_project_repository_and_period(scanner: Scanner, tmp_path: Path):
    for day, place in enumerate(("ours/shop", "theirs/shop", "ours/vault")):
        folder = tmp_path / place
        await trio.run_process(["git", "init", "-q", folder])
        await trio.run_process(["git", "-C", folder, "remote", "add", "origin", f"https://example.com/{place}"])
        made = Claude(f"day-{day}", cwd=str(folder), at_ms=START_MS - day * store.DAY_MS)
        made.prompt("pelicans")
        made.write(tmp_path / "claude")
    ours = (await rank(scanner, "pelicans")).hits[0].session.repository
    for options, count in (
        ({"project": "shop"}, 2),
        ({"project": "shop", "repository": ours}, 1),
        ({"until_ms": START_MS - 1}, 2),
        ({"since_ms": START_MS}, 1),
    ):
        answer = await rank(scanner, "pelicans", **options)
        assert (len(answer.hits), answer.end.totals) == (count, Counts(count, count, (count,)))


async def test_secrets_do_not_lift_a_session_over_a_better_one(scanner: Scanner, tmp_path: Path):
    write_prompts(tmp_path, "masked", "pelican42x", *["password=pelican42x"] * 3)
    write_prompts(tmp_path, "better", "pelican42x", "pelican42x", "sand", "sand")
    assert [hit.session.session for hit in (await rank(scanner, "pelican42x", ranked_limit=1)).hits] == ["better"]


def test_only_the_messages_that_decide_a_ranking_are_redacted(tmp_path: Path):
    redacted = []
    request = AskSearch("pelican walrus", 5, None, 0, TIME_MS_MAX, ("pelican", "walru"), 5, 1)
    search: Search[int] = Search(request, lambda text: redacted.append(text) or text, lambda: None)
    for number in range(150):
        texts = [f"pelican {number} {turn}" for turn in range(5)] + ["the oldest walrus"] * (number == 149)
        search.add(number, whole("claude", write_prompts(tmp_path, str(number), *texts)))
    assert [(match.session, match.message.text) for match in search.best()] == [(149, "the oldest walrus")]
    assert search.totals().terms == (150, 1)
    assert len(redacted) < 75


async def test_a_ranking_follows_a_transcript(scanner: Scanner, tmp_path: Path):
    for count in (1, 2):
        path = write_prompts(tmp_path, "s", *["pelican"] * count)
        assert [hit.counts.terms for hit in (await rank(scanner, "pelican")).hits] == [(count,)]
    path.unlink()
    assert await rank(scanner, "pelican") == Found([], WHOLE)


async def test_no_secret_is_found_or_stands_in_a_hit_also_if_its_title_was_not_stored(
    scanner: Scanner, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr(ingest, "BRIEF_AFTER", 0)
    made = Claude("old", at_ms=read_clock().wall_ms - 9 * store.DAY_MS)
    made.prompt(f"feed the pelicans with {TOKEN}")
    made.write(tmp_path / "claude")
    [hit] = (await search(scanner, "pelicans")).hits
    assert hit.snippet == hit.session.title == "feed the pelicans with <github-token>"
    assert (await search(scanner, TOKEN[4:16])).hits == []
