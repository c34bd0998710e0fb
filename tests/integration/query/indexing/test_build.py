import random
import shutil
from contextlib import closing
from pathlib import Path

import apsw
import pytest
from hypothesis import given
from hypothesis import strategies as st

from mesh.base.errors import OurFault
from query.indexing import build
from query.indexing.indexer import index_repository
from query.indexing.writer import IndexedFile, number_files, update_index, write_index
from query.search.index import Index, IndexMeta
from query.search.question import question_untrusted
from query.search.spans import Span
from tests.effort import soak_only
from tests.support.fakes.indexes import commit, git, rows, search

WORDS = ["kettle", "water", "boiling", "vinegar", "thermostat", "lever", "v1.2.3", "heat_plate", "設定方法", "café"]
META = IndexMeta("p", "c" * 40, "/nowhere", 0)


def changes(chance):
    files = {}
    for _ in range(chance.randint(3, 12)):
        name = f"{chance.choice('abc')}/{chance.randint(0, 9)}.txt"
        text = "".join(
            f"{chance.choice(WORDS)}\n==========\n\nThe {' '.join(chance.choices(WORDS, k=3))} is here.\n\n"
            for _ in range(3)
        )
        files[name] = chance.choice(
            [
                text,
                text,
                text.encode("utf-16"),
                "The same kettle is here.\n",
                None,
                b"\0\0",
                f"{text}DB_PASS=hunter22\n",
            ]
        )
    return files | ({".queryignore": chance.choice(["a/", "[1-4].txt", None])} if chance.random() < 0.4 else {})


@pytest.mark.parametrize(("seed", "steps"), [(0, 3), *soak_only((1, 25), (2, 25), (3, 25))])
def test_an_updated_index_answers_as_a_new_one(tmp_path, seed, steps):
    chance = random.Random(seed)
    for step in range(1, steps + 1):
        commit(tmp_path / "r", changes(chance))
        updated = index_repository(tmp_path / "r", "p", tmp_path / "updated")
        if step < 3:
            continue
        new = index_repository(tmp_path / "r", "p", tmp_path / "new", rebuild=True)
        assert rows(updated.path) == rows(new.path) != []
        assert (updated.files_indexed, updated.skipped, updated.spans_dropped) == (
            new.files_indexed,
            new.skipped,
            new.spans_dropped,
        )
        for question in (*WORDS, "same kettle", "thermostta", "boiling water lever"):
            assert search(updated.path, question) == search(new.path, question)
    assert (
        Path(index_repository(tmp_path / "r", "p", tmp_path / "updated", rebuild=True).path).read_bytes()
        == Path(new.path).read_bytes()
    )


@given(st.lists(st.sets(st.text("abc", min_size=1, max_size=3)), max_size=5))
def test_numbers_rise_with_paths(trees):
    numbers = {}
    for tree in trees:
        kept = {path: number for path, number in numbers.items() if path in tree}
        numbers = kept | number_files(sorted(tree), kept)
        assert [0, *(numbers[path] for path in sorted(tree))] == sorted({0, *numbers.values()})


def file_of(number, words):
    lines = [" ".join(words[at : at + 50]).ljust(1000) for at in range(0, len(words), 50)]
    spans = [
        Span("section", line.split()[0], (), at * 1000, at * 1000 + len(line.rstrip())) for at, line in enumerate(lines)
    ]
    return IndexedFile(f"{number}.md", "b" * 40, "".join(lines).encode(), spans, number=number)


def test_no_term_of_a_removed_file_stays_even_as_the_key_of_a_page(tmp_path):
    path = tmp_path / "p.db"
    kept = file_of(1, [f"w{number:04}" for number in range(0, 4000, 10)])
    write_index(path, META, [kept, file_of(2, [f"w{number // 10:03}0canary{number % 10}" for number in range(4000)])])
    update_index(path, META, ["2.md"], [])
    assert path.read_bytes().count(b"canary") == 0
    with closing(apsw.Connection(str(path))) as connection:
        assert connection.execute("PRAGMA integrity_check").get == "ok"
        assert all(
            connection.execute("SELECT count(*) FROM words(?)", (word,)).get == 1 for word in kept.data.decode().split()
        )


def test_a_reader_keeps_its_version_when_the_index_is_swapped_during_a_read(tmp_path):
    path = tmp_path / "p.db"
    write_index(path, META, [file_of(1, ["vinegar"] * 500)])

    def read(connection):
        cursor = connection.execute("SELECT heading FROM span")
        first = next(cursor)
        update_index(path, META, ["1.md"], [file_of(2, ["lemon"])])
        return [first, *cursor]

    with closing(Index(path)) as index:
        assert index.read(read) == [("vinegar",)] * 10
        assert index.search(question_untrusted("vinegar", 5))
    assert not search(path, "vinegar")
    assert search(path, "lemon")


def test_only_changed_files_are_read_unless_the_old_index_cannot_be_trusted(tmp_path, monkeypatch):
    def read():
        return index_repository(tmp_path / "r", "p", tmp_path / "index").files_read

    commit(tmp_path / "r", {"a.rst": "one kettle", "b.rst": "two kettles", "canary.rst": "canary words"})
    assert (read(), read()) == (3, 0)
    commit(tmp_path / "r", {"a.rst": "no kettle", ".queryignore": "canary*".encode("utf-16")})
    assert read() == 1
    assert b"canar" not in (tmp_path / "index/p.db").read_bytes()
    monkeypatch.setattr(build, "VERSION", "other rules")
    assert read() == 2
    for damaged in ("index/p.db", "index-private/p.ledger"):
        (tmp_path / damaged).write_text("[1]")
        assert read() == 2


def test_the_version_changes_with_any_rule_or_extractor(tmp_path, monkeypatch):
    shutil.copytree(Path(build.__file__).parents[1], tmp_path / "query", ignore=shutil.ignore_patterns("__pycache__"))
    shutil.copytree(Path(build.__file__).parents[2] / "mesh/base/secret_scan", tmp_path / "mesh/base/secret_scan")
    monkeypatch.setattr(build, "__file__", str(tmp_path / "query/indexing/build.py"))
    versions = {build.indexer_version()}
    for name in ("../mesh/base/secret_scan/likely.py", "indexing/extract/markdown.py", "search/terms.py"):
        (tmp_path / "query" / name).write_text("")
        versions.add(build.indexer_version())
    assert len(versions) == 4


def test_an_update_beyond_the_limit_cuts_as_a_new_build_does(tmp_path, monkeypatch):
    monkeypatch.setattr(build, "SPANS_MAX", 2)
    for files, kept in (
        ({"c.rst": "words"}, "c"),
        ({"a.rst": "words", "b.rst": "words"}, "ab"),
        ({"a.rst": None}, "bc"),
    ):
        commit(tmp_path / "r", files)
        report = index_repository(tmp_path / "r", "p", tmp_path / "index")
        assert "".join(row[0][0] for row in rows(report.path)) == kept
        assert report.spans_dropped == ({"limit": 1} if kept == "ab" else {})


def raw_tree(folder, entries):
    data = b"".join(mode + b" " + name + b"\0" + bytes.fromhex(sha) for mode, name, sha in entries)
    tree = git(folder, "hash-object", "-w", "-t", "tree", "--literally", "--stdin", stdin=data)
    git(folder, "update-ref", "HEAD", git(folder, "commit-tree", "-m", "crafted", tree))
    return tree


def test_crafted_trees_are_counted_or_refused(tmp_path):
    folder = tmp_path / "r"
    commit(folder, {"a.md": "canary words"})
    blob = git(folder, "rev-parse", "HEAD:a.md")
    names = (b"../up.md", b"/root.md", b"\xff.md", b"\x1b[2J.md", b"twice.md", b"twice.md", b".GIT/a.md")
    tree = raw_tree(folder, [*((b"100644", name, blob) for name in names), (b"100644", b"absent.md", "1" * 40)])
    report = index_repository(folder, "p", tmp_path / "index")
    assert (report.spans, report.skipped) == (0, {"denied": 1, "missing": 1, "path": 5})
    for _ in range(5):
        tree = raw_tree(folder, [(b"40000", b"%02d" % number, tree) for number in range(100)])
    with pytest.raises(OurFault, match="more than 200000 files"):
        index_repository(folder, "p", tmp_path / "index")
    assert rows(report.path) == []


def test_more_headings_than_an_index_takes_and_deep_nesting_cost_only_their_files(tmp_path, monkeypatch):
    monkeypatch.setattr(build, "SPANS_MAX", 4_000)
    headings = {"a.md": "# ab\n" * 5_000}
    nested = {
        f"deep.{kind}": "([{<\n" * (100_000 if kind == "py" else 5_000)
        for kind in ("py", "rs", "go", "ts", "cpp", "java", "md", "rst", "adoc", "txt")
    }
    commit(tmp_path / "r", {**headings, **nested, "z.md": "# Cleaning\n\nUse vinegar.\n"})
    report = index_repository(tmp_path / "r", "p", tmp_path / "index")
    assert report.files_total == 12
    assert report.spans < 4_000
    assert search(report.path, "vinegar")[0].path == "z.md"
