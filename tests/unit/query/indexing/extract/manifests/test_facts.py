import pytest

from query.indexing.screen import screen_untrusted
from tests.unit.query.indexing.extract.samples import quotes

QUOTES = {
    "package.json": [
        '"name":"kettle"',
        '"license":"MIT"',
        '"engines":{"node":">=20"}',
        '"test":"vitest"',
        '"bin":{"kettle":"cli.js"}',
    ],
    "Cargo.toml": ['name = "kettle"', 'rust-version = "1.80"', 'name = "boil"'],
    "go.mod": ["module example.test/kettle", "go 1.22"],
    "Makefile": ["# Run all tests.\n.PHONY: test\ntest: build ## needs water", "build:", "clean:"],
    "justfile": ["# Run all tests.\n[group('dev')]\ntest filter='a:b': build", "@deploy"],
    ".github/workflows/ci.yml": ["test:\n    name: Unit tests", "lint:", "name: 'Style'"],
    ".github/workflows/min.yaml": ["test:", '"lint":'],
    ".gitlab-ci.yml": ["test:unit:", "deploy:"],
    ".circleci/config.yml": ["build:", "node/test:"],
    "azure-pipelines.yml": ["job: Linux"],
    ".travis.yml": ["name: Linux"],
}


@pytest.mark.parametrize("path", QUOTES)
def test_exactly_the_facts_are_quoted(path):
    assert [quote for _, quote in quotes(path)] == QUOTES[path]


def test_headings_have_the_words_of_questions():
    assert quotes("pyproject.toml") == [
        ("package name", 'name = "kettle"'),
        ("current package version", 'version = "1.2.0"'),
        ("project description", "description = 'Boils water'"),
        ("license (licence)", 'license = { text = "MIT" }'),
        ("supported Python versions (minimum required)", 'requires-python = ">=3.11"'),
        ("supported Python versions", '"Programming Language :: Python :: 3.11"'),
        ("entry points (command line programs)", 'scripts.kettle = "kettle:main"'),
        ("scripts > test (run the tests)", 'cmd = "pytest"'),
    ]
    assert quotes("Makefile")[0][0] == "make targets > test (run the tests)"


@pytest.mark.parametrize(
    ("path", "text", "cause"),
    [
        ("package.json", '\ufeff{\r\n"name": "a', "line 2: a value was expected"),
        ("package.json", '{\n"name": "a"\n', "line 2: the file ends too early"),
        ("package.json", "[]", "line 1: not a JSON object"),
        ("package.json", "", "line 1: the file is empty"),
        ("package.json", '{"a":' * 5_000, "line 1: nested too deeply"),
        ("Cargo.toml", "a." * 99 + "a=1", "line 1: nested too deeply"),
        ("Cargo.toml", "[package]\n<<<<<<< HEAD\n", "line 2: a merge conflict"),
        (".travis.yml", "[" * 99, "line 1: nested too deeply"),
    ],
    ids=lambda value: value[:20],
)
def test_a_malformed_manifest_names_line_and_cause(path, text, cause):
    found = screen_untrusted(path, text.encode())
    assert (found.reason, found.cause) == ("unparsable", cause)
