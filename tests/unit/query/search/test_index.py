import json
import re
import threading
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from mesh.base.errors import Damaged, OurFault
from mesh.base.readonly_db import ReadTooLong, WholeFile, write_whole
from query.indexing import writer
from query.indexing.writer import IndexedFile, write_index
from query.search import index as index_module
from query.search.index import Index, IndexMeta, NoIndex, index_path
from query.search.lexical import CANDIDATES_MAX
from query.search.question import question_untrusted
from query.search.rank.plan import LOANWORD_SPANS_MIN, PHRASES_MAX
from query.search.spans import Span

META = IndexMeta("p", "c" * 40, "/nowhere", 0)


def file_of(path: str, *texts: tuple[str, str]) -> IndexedFile:
    data = b""
    spans = []
    for heading, text in texts:
        start = len(data)
        data += text.encode()
        spans.append(Span("section", heading, ("Top",), start, len(data)))
        data += b"\n"
    return IndexedFile(path, "b" * 40, data, spans)


def make(path: Path, *files: IndexedFile) -> Index:
    write_index(path, META, files)
    return Index(path)


def ask(index: Index, text: str, limit: int = 5) -> list[str]:
    return [quote.text for quote in index.search(question_untrusted(text, limit))]


def test_a_quote_carries_its_citation(tmp_path):
    index = make(tmp_path / "p.db", file_of("a.md", ("One", "boil the water"), ("Two", "clean the pot\nwith vinegar")))
    (quote,) = index.search(question_untrusted("vinegar", 5))
    assert (quote.text, quote.heading, quote.path, quote.lines, quote.bytes) == (
        "clean the pot\nwith vinegar",
        "Top > Two",
        "a.md",
        (2, 3),
        (15, 41),
    )
    assert index.meta == IndexMeta("p", "c" * 40, "/nowhere", 2)


def test_even_an_index_of_one_span_answers(tmp_path):
    assert ask(make(tmp_path / "p.db", file_of("a.md", ("One", "boil the water"))), "how to boil water?") == [
        "boil the water"
    ]


def test_one_unknown_word_does_not_silence_a_small_project(tmp_path):
    index = make(tmp_path / "p.db", file_of("a.md", ("Prices", "prices are whole cents"), ("Tax", "added to prices")))
    assert ask(index, "how is a price computed?", 1) == ["prices are whole cents"]


@pytest.mark.parametrize(
    ("question", "rival", "right"),
    [
        ("what is a generator?", ("A", "the general idea"), ("B", "the generator idea")),
        ("which water?", ("A", "cold and clear water"), ("B", "water cold and clear")),
        ("what is the maximum heat?", ("lowHeat", "in degrees"), ("maxHeat", "in degrees")),
        ("what comes after it boils?", ("Before", "it boils"), ("After", "it boils")),
    ],
    ids=["form", "position", "abbreviation", "stop word"],
)
def test_the_second_stage_decides_between_equal_scores(tmp_path, question, rival, right):
    index = make(tmp_path / "p.db", file_of("a.md", rival, right))
    assert index.search(question_untrusted(question))[0].heading == f"Top > {right[0]}"


def test_a_page_about_the_subject_goes_first_and_a_repeated_heading_last(tmp_path):
    page = file_of("b.md", ("A", "water two"), ("B", "water six"))
    index = make(tmp_path / "p.db", file_of("a.md", ("A", "water one")), page, file_of("c.md", ("C", "water ten")))
    assert ask(index, "water") == ["water two", "water six", "water ten", "water one"]


def test_an_unknown_word_is_forgiven_only_beside_usual_words(tmp_path):
    texts = [*["boil water"] * 40, *["clean the pot"] * 1000, "a guitar"]
    index = make(tmp_path / "p.db", file_of("a.md", *[("H", text) for text in texts]))
    assert ask(index, "how do I boil water quickly?") == ["boil water"]
    assert ask(index, "how do I tune a guitar?") == []
    assert ask(index, "guitar") == ["a guitar"]


def test_a_usual_katakana_word_is_matched_whole(tmp_path):
    pages = [("A", f"サーバの起動 {n}") for n in range(LOANWORD_SPANS_MIN - 1)] + [
        ("B", "サーバの設定"),
        ("C", "サービスとオーバの設定"),
    ]
    assert ask(make(tmp_path / "p.db", file_of("a.md", *pages)), "サーバーを設定するには？", 1) == ["サーバの設定"]


def test_an_unknown_name_decides_a_japanese_question(tmp_path):
    index = make(tmp_path / "p.db", file_of("a.md", ("A", "サーバの設定")))
    assert ask(index, "Kafka のサーバを設定するには？") == []


def test_nothing_relevant_is_no_answer(tmp_path):
    index = make(tmp_path / "p.db", file_of("a.md", ("One", "boil the water"), ("Two", "clean the pot")))
    assert ask(index, "kubernetes ingress certificates") == []
    assert ask(index, "% _ !") == []


RAW = [
    '"unbalanced',
    "a AND",
    "NEAR(",
    "*",
    "-x",
    "(",
    "AND",
    "a OR OR b",
    "health.base",
    "@x",
    "nu\0l",
    "body:x",
    "^x",
    "a" * 8000,
    "(" * 5000,
    " OR ".join(["a*"] * 1100),
    "'; DROP TABLE span;--",
    "x'; VACUUM INTO '/tmp/out.db';--",
    "%",
    "_",
    "\U0001f600",
]


@pytest.mark.parametrize("text", RAW, ids=range(len(RAW)))
def test_no_text_is_an_error(tmp_path, text):
    index = make(tmp_path / "p.db", file_of("one.md", ("One", "boil the water")))
    assert ask(index, text) == []


@pytest.mark.parametrize("text", ["multi-agent", "don't use C++", "don't", "grammar::fa", "2026-12-15", "C++"])
def test_words_with_marks_in_them_are_found(tmp_path, text):
    words = "Don't use C++ for grammar::fa parsing on 2026-12-15 with multi-agent notes."
    assert ask(make(tmp_path / "p.db", file_of("a.md", ("Notes", words))), text) == [words]


@pytest.mark.parametrize("text", ["caf\u00e9", "cafe", "cafe\u0301", "nai\u0308ve", "na\u00efve"])
def test_composed_and_decomposed_text_is_found_by_both(tmp_path, text):
    texts = ["the caf\u00e9 is na\u00efve", "one cafe\u0301 so nai\u0308ve"]
    index = make(tmp_path / "p.db", file_of("a.md", ("A", texts[0])), file_of("cafe\u0301.md", ("B", texts[1])))
    assert sorted(ask(index, text)) == sorted(texts)


UNSPACED = {
    "zh": ("研究生命科学的方法，税", ["生命科学", "生命", "怎么研究生命科学？", "什么是科学？", "税", "法"]),
    "ja": (
        "この節は東京都の設定について説明します。",
        ["設定", "東京都", "東京都を設定するにはどうすればいいですか？", "説明"],
    ),
    "ko": ("시스템의 설정을 바꾸는 방법", ["시스템", "시스템은 어떻게 설정하나요?", "설정"]),
    "th": ("ระบบทำงานตามค่าที่ตั้งไว้", ["ระบบ", "ระบบทำงานอย่างไร"]),
}


@pytest.mark.parametrize("language", sorted(UNSPACED))
def test_words_of_languages_without_blanks_are_found(tmp_path, language):
    text, questions = UNSPACED[language]
    others = ("A", "缓存和日志"), ("B", "料金の計算"), ("C", "가격 계산"), ("D", "ราคาสินค้า"), ("E", "boil the water")
    index = make(tmp_path / "p.db", file_of("a.md", ("Page", text), *others))
    assert {question: ask(index, question, 1) for question in questions} == {question: [text] for question in questions}
    for foreign in ("法国的首都在哪里？", "富士山の高さは？", "날씨가 어떻습니까?", "อากาศเป็นอย่างไร"):
        assert ask(index, foreign) == []


@pytest.mark.parametrize(
    "statement",
    [
        "DELETE FROM span",
        "INSERT INTO meta VALUES('a', 'b')",
        "ATTACH '/tmp/x.db' AS x",
        "PRAGMA user_version = 3",
        "VACUUM INTO '{}'",
        "WITH gone AS (SELECT 1) DELETE FROM span",
        "SELECT 1; DELETE FROM span",
        "CREATE TABLE t(a)",
        "DROP TABLE span",
        "PRAGMA table_list",
        "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT i FROM n",
    ],
)
def test_the_connection_can_only_read(tmp_path, statement):
    """Immutable, and an authorizer that knows SELECT only."""
    index = make(tmp_path / "p.db", file_of("a.md", ("One", "boil the water")))
    before = (tmp_path / "p.db").read_bytes()
    with pytest.raises(Exception, match=r"(?i)authoriz|read-?only|cannot|locked|prohibited") as caught:
        index._file.read(
            lambda connection: list(connection.execute(statement.format(tmp_path / "out.db"))), time_ms_max=1000
        )
    assert type(caught.value).__module__.startswith(("apsw", "mesh.base"))
    assert (tmp_path / "p.db").read_bytes() == before
    assert not (tmp_path / "out.db").exists()


def test_a_costly_read_is_stopped(tmp_path):
    write_whole(
        tmp_path / "x.db",
        "CREATE TABLE n(i)",
        lambda connection: connection.executemany("INSERT INTO n VALUES(?)", [(i,) for i in range(3000)]),
    )
    reader = WholeFile(tmp_path / "x.db")
    with pytest.raises(ReadTooLong):
        reader.read(lambda connection: list(connection.execute("SELECT count(*) FROM n a, n b, n c")), time_ms_max=50)
    assert reader.read(lambda connection: connection.execute("SELECT count(*) FROM n").get, time_ms_max=1000) == 3000
    reader.close()


def test_a_swap_in_the_middle_leaves_a_reader_its_old_file(tmp_path):
    index = make(tmp_path / "p.db", file_of("a.md", ("One", "boil the water")))
    write_index(tmp_path / "p.db", META, [file_of("a.md", ("One", "freeze the lake"))])
    assert ask(index, "boil water") == ["boil the water"]
    assert ask(Index(tmp_path / "p.db"), "boil water") == []


def test_removed_text_is_in_no_page_of_the_file(tmp_path):
    """A rebuilt index holds no trace of what went."""
    make(
        tmp_path / "p.db", file_of("a.md", ("One", "boil the CANARYWORD")), file_of("b.md", ("Two", "other words"))
    ).close()
    assert b"CANARYWORD" in (tmp_path / "p.db").read_bytes()
    make(tmp_path / "p.db", file_of("b.md", ("Two", "other words"))).close()
    data = (tmp_path / "p.db").read_bytes()
    assert b"CANARYWORD" not in data
    assert b"canaryword" not in data


def test_the_same_input_makes_the_same_bytes(tmp_path):
    files = [file_of(f"{n}.md", ("H", f"some words number {n}")) for n in range(50)]
    make(tmp_path / "a.db", *files).close()
    make(tmp_path / "b.db", *files).close()
    assert (tmp_path / "a.db").read_bytes() == (tmp_path / "b.db").read_bytes()


def test_a_failed_build_leaves_the_old_one(tmp_path):
    make(tmp_path / "p.db", file_of("a.md", ("One", "boil the water"))).close()

    def broken():
        yield file_of("b.md", ("Two", "other words"))
        raise OurFault("git ended")

    with pytest.raises(OurFault):
        write_index(tmp_path / "p.db", META, broken())
    assert ask(Index(tmp_path / "p.db"), "boil water") == ["boil the water"]
    assert [path.name for path in tmp_path.iterdir()] == ["p.db"]


def test_missing_damaged_and_older_files_give_a_hint(tmp_path, monkeypatch):
    with pytest.raises(NoIndex) as caught:
        Index(tmp_path / "p.db")
    assert "share index build" in caught.value.hint
    (tmp_path / "p.db").write_bytes(b"x" * 5000)
    with pytest.raises(Damaged):
        Index(tmp_path / "p.db")
    monkeypatch.setattr(writer, "FORMAT", 99)
    write_index(tmp_path / "q.db", META, [])
    monkeypatch.undo()
    with pytest.raises(Damaged, match="another version"):
        Index(tmp_path / "q.db")


def test_an_index_may_move_between_threads(tmp_path):
    index = make(tmp_path / "p.db", file_of("a.md", ("One", "boil the water")))
    found: list[list[str]] = []
    thread = threading.Thread(target=lambda: found.append(ask(index, "boil")))
    thread.start()
    thread.join()
    assert found == [["boil the water"]]


def test_the_file_is_private_and_where_it_belongs(tmp_path):
    make(index_path(tmp_path, "p"), file_of("a.md", ("One", "boil the water"))).close()
    assert (tmp_path / "p.db").stat().st_mode & 0o777 == 0o600


def test_common_words_are_counted_beyond_the_candidates(tmp_path):
    """A word that most spans hold weighs little, however many candidates are looked at."""
    files = [file_of(f"{n}.md", ("H", f"water number{n}")) for n in range(CANDIDATES_MAX + 50)]
    index = make(tmp_path / "p.db", *files)
    assert ask(index, "water number7", 1) == ["water number7"]
    assert len(ask(index, "water", 20)) == 20


@pytest.fixture(scope="module")
def pot(tmp_path_factory):
    pages = file_of(
        "a.md", ("Boiling", "boil the water"), ("Other", "another secret sauce"), ("Body", "the body is near")
    )
    index = make(
        tmp_path_factory.mktemp("pot") / "p.db", pages, file_of("re\u0301sume\u0301.md", ("Life", "born and raised"))
    )
    yield index
    index.close()


def phrases_of(index: Index, text: str) -> list[str]:
    """Return the full-text expressions that reach SQLite for a question."""
    seen: list[str] = []

    def trace(cursor, statement, values):
        if "count(*) FROM words" in statement:
            seen[:] = json.loads(values[0])
        return True

    index.read(lambda connection: connection.set_exec_trace(trace))
    ask(index, text)
    index.read(lambda connection: connection.set_exec_trace(None))
    return seen


PIECES = [
    *"\"*^:(){}-+.,/`_' \0",
    " OR ",
    "NEAR",
    "body",
    "water",
    "v1.2.3",
    "aB",
    "設",
    "ルート",
    "\u0e31",
    "\u0130",
    "\u202e",
    "install",
    "what is ",
]


@settings(deadline=None)
@given(st.lists(st.sampled_from(PIECES) | st.characters(), max_size=30).map("".join))
def test_only_quoted_words_reach_the_index(pot, text):
    for phrase in phrases_of(pot, f"{text}?"):
        assert re.fullmatch(r'(\{heading (trail|path)\}: )?"[^"\0]*"|"[^ -~]" \*', phrase)


def test_a_column_filter_is_two_words(pot):
    assert sorted(ask(pot, "body:water")) == ["boil the water", "the body is near"]


def test_near_is_a_word(pot):
    assert ask(pot, "NEAR(body the, 10000)") == ["the body is near"]


def test_a_star_matches_no_prefix(pot):
    assert ask(pot, "sec* OR sau* OR wat*") == []


@pytest.mark.parametrize("form", ["word{}", "someWord{}", "a.b_{}", "1.2.{}", "ルート設{}"])
def test_many_terms_are_few_lookups(pot, form):
    assert 0 < len(phrases_of(pot, " ".join(form.format(n) for n in range(500)))) <= PHRASES_MAX


@pytest.mark.parametrize("joint", [" ", "_", "-", "A"])
def test_a_long_phrase_is_cut(pot, joint):
    assert max(phrase.count(" ") for phrase in phrases_of(pot, '"' + joint.join(["the"] * 500) + '"')) <= 16


def test_a_search_ends_at_its_time_limit(tmp_path, monkeypatch):
    index = make(tmp_path / "p.db", file_of("a.md", *[("H", f"water {n}") for n in range(500)]))
    monkeypatch.setattr(index_module, "SEARCH_MS_MAX", -1)
    with pytest.raises(ReadTooLong):
        ask(index, "water")


@pytest.mark.parametrize(
    "text",
    ["boil\0water", "\u202ewa\u2066ter", "water" + "\u200d" * 2000, "water " + "\u0301\u0323" * 2000, "wa\u00adter"],
    ids=range(5),
)
def test_invisible_and_combining_characters_change_nothing(pot, text):
    assert ask(pot, text) == ["boil the water"]


def test_a_file_name_is_found_in_both_forms(pot):
    assert [ask(pot, text) for text in ("r\u00e9sum\u00e9", "re\u0301sume\u0301", "resume")] == [
        ["born and raised"]
    ] * 3


def test_a_reranker_orders_all_but_exact_matches(tmp_path):
    class Backwards:
        def rerank(self, connection, question, lexical, is_answer):
            return lexical[::-1], is_answer

    index = make(tmp_path / "p.db", file_of("a.md", ("boil_water", "boil the water"), ("Two", "more water")))
    reranked = Index(tmp_path / "p.db", Backwards())
    assert ask(reranked, "water") == ask(index, "water")[::-1]
    assert ask(reranked, "boil_water") == ["boil the water", "more water"]


def test_without_an_answer_the_closest_passages_keep_the_order_of_the_reranker(tmp_path):
    class Doubtful:
        def rerank(self, connection, question, lexical, is_answer):
            return lexical[::-1], False

    index = make(tmp_path / "p.db", file_of("a.md", ("One", "boil the water"), ("Two", "more water")))
    found = Index(tmp_path / "p.db", Doubtful()).find(question_untrusted("water"))
    assert (found.quotes, [quote.text for quote in found.closest]) == ([], ask(index, "water")[::-1])


@pytest.mark.parametrize(
    ("text", "is_answered"),
    [
        *((text, True) for text in ("docs/setup.md", "./docs/Setup.md", "setup.md", "Node.js", "response.json")),
        ("how do I write the setup.toml?", True),
        *((text, False) for text in ("private/setup.md", "`setup.toml`?", "what is in docs/node.py", "up.md")),
    ],
)
def test_the_path_of_a_file_that_is_not_served_gets_no_answer(tmp_path, text, is_answered):
    words = "Write setup.toml and private/setup.md. See docs/node.py and up.md for Node.js."
    index = make(tmp_path / "p.db", file_of("docs/setup.md", ("Setup", words), ("Response.json", "Parses the body.")))
    assert bool(ask(index, text)) == is_answered
