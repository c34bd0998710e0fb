"""The pure parts of ranking."""

import pytest

from query.search.literals import literals_of, shingles_of
from query.search.rank.intents import intent_of
from query.search.rank.priors import path_classes, prior
from query.search.rank.roles import roles_of
from query.search.rank.spelling import correction


def test_paths_have_their_classes():
    expected = {
        "changelog": ["CHANGELOG.md", "docs/source/history.rst", "docs/releases/4.2.txt", "NEWS"],
        "news": ["docs/migration-v5.md", "www/blog/hello.md"],
        "aside": ["CODE_OF_CONDUCT.md", "examples/a/README.md"],
        "test": ["tests/a.py", "a_test.go", "src/a.spec.ts"],
        "internal": ["internal/parser/parse.go", "src/utils.py"],
        "old": ["www/versioned_docs/version-9.x/a.md"],
        "translation": ["docs/tr/docs/index.md", "README.zh-CN.md", "README-de.adoc"],
        None: [
            "docs/en/guide.md",
            "src/contest.py",
            "src/history.ts",
            "src/de/mod.rs",
            "docs/testing.md",
            "migrate.go",
            "docs/user_id.md",
        ],
    }
    for name, paths in expected.items():
        for path in paths:
            assert path_classes(path) == {name} - {None}, path


def test_a_page_of_links_counts_less():
    links = "\n".join(f"- [part {n}](part{n}.md)" for n in range(12))
    assert prior("a.md", "section", "", links) < prior("a.md", "section", "", "x" * len(links)) <= 1


@pytest.mark.parametrize(
    "question",
    [
        "what is a nursery?",
        "what is a service?",
        "how do I start a task?",
        "how do I write tests?",
        "what is new in trio?",
        "how do I install a hook?",
    ],
)
def test_a_question_with_a_subject_of_its_own_is_not_only_an_intent(question):
    intent = intent_of(question, frozenset({"trio"}))
    assert intent is None or not intent.is_whole


def test_a_role_is_strongest_at_the_root_and_with_a_command():
    def strength(path, text="pip install pot"):
        return roles_of(path, "section", ["Installation"], 0, text).get("install", 0)

    assert strength("README.md") > strength("README.md", "See the manual.") > 0
    assert strength("README.md") > strength("packages/a/README.md") > strength("CHANGELOG.md") == 0


def test_a_heading_that_is_the_question_beats_a_command_elsewhere():
    named = roles_of("docs/TESTING.md", "section", ["Run the tests"], 0, "pytest")
    assert named["test"] > roles_of("README.md", "section", ["Use it"], 0, "pytest")["test"]


def test_literals_and_messages_are_recognised():
    found = [(one.kind, one.text) for one in literals_of("is Pool::new() in src/lib.rs built-in since v1.2.0?")]
    assert found == [("version", "1.2.0"), ("symbol", "pool::new"), ("symbol", "src/lib.rs"), ("compound", "built-in")]
    assert shingles_of('what does "pool is closed" mean?') == ["pool is closed"]
    assert shingles_of("how do I close the pool?") == []


def test_only_slips_that_are_unlikely_to_be_other_words_are_corrected():
    known = ["size", "print", "license", "install"]
    typed = ["szie", "licence", "instal", "installl", "paint", "sie", "nistall", "lisence"]
    assert [correction(word, known) for word in typed] == [
        "size",
        "license",
        "install",
        "install",
        None,
        None,
        None,
        None,
    ]
