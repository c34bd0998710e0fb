import re
import subprocess
import sys

import pytest

from query.indexing.extract.code import c, c_lexer, c_names, comments, go, java, javascript, parser, symbols
from query.indexing.extract.code.languages import LANGUAGES, extract_untrusted, is_test_code, language_of
from query.indexing.extract.code.reader import INDENT_BYTES_MAX
from query.indexing.extract.code.rust import Rust
from tests.effort import soak_only
from tests.support.oracles.code_samples import SAMPLES
from tests.support.oracles.hostile_code import SHAPES, hostile

HEADINGS = {
    "a.py": "LIMIT Pair sort text TestClient App App.test_request",
    "a.rs": "Options Options::size Id Mode LIMIT Options::new Run Run::run make! inner::open",
    "a.go": "package kettle Options Options.Size Options.Rows Options.Name Fast Hook Options.Run Runner",
    "A.java": (
        "Kettle Kettle.LIMIT Kettle.Kettle Kettle.Mode Kettle.Mode.FAST Kettle.Mode.speed Kettle.Hook Kettle.Hook.run "
        "Kettle.Point Kettle.Point.Point"
    ),
    "a.cjs": "Options app app.use Kettle Kettle.boil pour size stop",
    "a.ts": (
        "Kettle Kettle.boil Kettle.pour Options Options.retry Options.retry.count Mode table Tools Tools.open outer "
        "default"
    ),
    "a.d.ts": "open kettle kettle.Kettle kettle.Kettle.boil Window",
    "a.h": "MAX k_open k_print k_low k_top k_version k_close k_options k_options::size k_fast K_MAKE kettle::Pot "
    "kettle::Pot::Pot "
    "kettle::Pot::operator== kettle::Pot::each kettle::Pot::size kettle::Pot::depth kettle::Pot::Mode kettle::limit "
    "kettle::name",
    "a.c": "k_open k_row",
    "a.tsx": "Button",
    "a.cpp": "pot::boil",
    "a.cs": (
        "Client Client.Size Client.Name Client.Changed Client.Client Client.Send Client.this Client.operator "
        "Client.Mode Client.Mode.Slow Client.I Client.I.Run"
    ),
    "a.kt": ("Client Client.size Client.name Client.constructor Client.send Client.NAME Mode Mode.Fast Mode.Slow N"),
    "a.php": ("Client Client::NAME Client::size Client::__construct Client::send Mode run"),
    "a.rb": (
        "A::Client A::Client::NAME A::Client::size A::Client::send A::Client::open A::Client::run A::Client::stop "
        "A::Client::text"
    ),
    "a.swift": (
        "Client Client.size Client.name Client.seen Client.init Client.send Client.subscript Mode P P.a P.run "
        "Client.close N"
    ),
}
SAVED = {
    "lf": lambda text: text,
    "bom-crlf": lambda text: "\ufeff" + text.replace("\n", "\r\n"),
    "cr": lambda text: text.replace("\n", "\r"),
    "tabs-no-last-line-end": lambda text: text.replace("    ", "\t").rstrip(),
    "japanese": lambda text: re.sub("SHOWN (?!int)(?=[a-z])", "SHOWN 日本語 ", text),
}


def quotes(path: str, text: str) -> list[tuple[str, str]]:
    data = text.encode()
    return [
        (span.heading, data[span.start : span.end].decode())
        for span in extract_untrusted(language_of(path), data, text) or []
    ]


def test_every_language_has_a_sample():
    assert set(map(language_of, SAMPLES)) == set(LANGUAGES)


@pytest.mark.parametrize("saved", SAVED)
@pytest.mark.parametrize("path", SAMPLES)
def test_everything_public_is_quoted_once_and_nothing_else(path, saved):
    text = SAVED[saved](SAMPLES[path])
    found = quotes(path, text)
    assert "secret" not in str(found).lower()
    assert sum(quote.count("SHOWN") for _, quote in found) == text.count("SHOWN")
    assert " ".join(dict(found)).strip() == HEADINGS[path]


@pytest.mark.parametrize("path", SAMPLES)
def test_a_file_that_is_cut_short_shows_no_more(path):
    text = SAMPLES[path]
    for mark in re.finditer("SECRET.?", text):
        assert "SECRET" not in str(quotes(path, text[: mark.end()]))


@pytest.mark.parametrize(
    ("kind", "text"),
    [
        (Rust, b"fn a() { } pub fn body() {} }"),
        (go.Go, b"package a\nfunc a()\nvar Body = 1\n}\n"),
        (java.Java, b"class A { void a() { }}\npublic class Body {}\n}}"),
        (javascript.JavaScript, b"function a() { }\nexports.body = () => 1\n}"),
        (c.Header, b"void a() BEGIN\nint body();\n}"),
        (c.Header, b"void a() <% ; int body(); %>"),
        (c.Header, b"#if A\n" * (c_lexer.CONDITIONS_MAX + 1)),
    ],
)
def test_a_file_whose_nesting_is_unknown_is_refused(kind, text):
    with pytest.raises(symbols.Unparsable):
        list(kind(text).symbols())


@pytest.mark.parametrize(
    ("path", "marker", "rest", "top"), [("a.rs", "//!", "", ()), ("doc.go", "//", "package a", ("package a",))]
)
def test_module_documentation_is_split_at_its_headings(path, marker, rest, top):
    lines = ["Words. " * 50, "", "# Usage", "", "```", "# use hidden;", "```", "", "## `Flags`", "", "More words."]
    text = "".join(f"{marker} {line}".rstrip() + "\n" for line in lines) + rest
    spans = extract_untrusted(language_of(path), text.encode(), text)
    assert [(*span.trail, span.heading) for span in spans] == [top or ("",), (*top, "Usage"), (*top, "Usage", "Flags")]
    assert text[spans[1].start : spans[1].end].endswith("```")


@pytest.mark.parametrize(
    "text",
    [
        b"Intro\n\nUsage\n-----\nwords",
        b"// Intro\n//\n// Usage\n//\n// words",
        b"/** Intro\n * <h2>Usage</h2>\n * words */",
    ],
)
def test_other_styles_of_headings_are_known(text):
    assert [titles for titles, _ in comments.sections(text, (0, len(text)), titled=True)] == [(), ("Usage",)]


def test_members_without_documentation_share_the_span_of_their_type():
    text = "/// Speed.\n#[derive(Debug)]\npub enum Mode {\n    Fast,\n    Slow(u8),\n}"
    assert quotes("a.rs", text) == [("Mode", text)]


def test_a_comment_far_to_the_right_of_code_documents_nothing():
    assert quotes("a.go", f"package a\nvar a = 1{' ' * INDENT_BYTES_MAX}// About a.\nfunc Run() {{}}\n") == [
        ("Run", "func Run()")
    ]


@pytest.mark.parametrize("head", [b"return run(a)", b"run(a)", b"TEST(A, B)", b"int A::run()"])
def test_statements_and_macro_calls_are_no_declarations(head):
    assert c_names.declared(parser.BoundedParser(), head, "") is None


@pytest.mark.parametrize(
    ("path", "text"),
    [
        ("a.h", "// int old(void) { return SECRET; }\nint SHOWN_a(void);"),
        ("a.h", "/*\nint old(void)\n{\n    return SECRET;\n}\n*/\nint SHOWN_a(void);"),
        ("a.h", "// TODO(bob): SECRET\nint SHOWN_a(void);\n\n// SHOWN, as in:\n//   if (b()) {\n//   }\nint b(void);"),
        ("a.h", "// Example:\n// if (SHOWN()) {\n// }\nint b(void);"),
        ("a.go", "package a\n\n// Old boils.\n// func Old() {\n// \tSECRET()\n// }\nfunc SHOWN() {}\n"),
        ("a.py", 'a = 1\n"""\ndef old():\n    return SECRET\n"""\nb = 2  # SECRET\n"""SHOWN"""\n'),
        (
            "a.py",
            'def a():\n    """SECRET\n\n    :meta private:\n    """\nif __name__ == "__main__":\n'
            "    def SECRET(): ...\n",
        ),
        ("a.py", 'def SHOWN(\n    a,  # FIXME SECRET\n):\n    """SHOWN"""\n'),
        ("a.cs", "#if false\npublic class SECRET {}\n#endif\npublic class SHOWN {}"),
        ("a.kt", "class A(val SHOWN: Int,\n/** SECRET */\nprivate val b: Int)\n"),
        ("a.php", "<?php class A { function __construct($SHOWN, private $b = SECRET) {} }"),
        ("a.rb", "class A\ndef SECRET; end\nprivate(*NAMES)\nend"),
        ("a.rb", "class A\ndef self.SECRET; end\nclass << self\nprivate :SECRET\nend\nend"),
        ("a.rb", "module A\nB = Struct.new(:SECRET) do\n# SHOWN\ndef a = SECRET\nend\nend"),
        ("a.rs", "#![cfg(test)]\npub fn SECRET() {}"),
        ("a.rs", "pub mod a {\n//! SECRET\n#![doc(hidden)]\npub fn SECRET() {}\n}"),
        ("a.rs", '/// SHOWN\n#[cfg_attr(a, doc = "b")]\n/// SHOWN\npub fn a() {}'),
        ("a.js", "export class SHOWN {\n/** @protected */\nSECRET() {}\n/** Boils. @internal */\nSECRET() {}\n}"),
        ("a.js", "/** SHOWN */\nfunction A() {}\nfunction SECRET() {}\nexport default React.memo(A, SECRET)"),
        ("a.js", "class A { SHOWN() {} }\nfunction SECRET() {}\nmodule.exports = new A(SECRET)"),
        ("a.js", "function SECRET() {}\nexport default createStore(SECRET)"),
        ("a.ts", "export function SHOWN(a: {\n/** SECRET\n * @internal */\nSECRET: 1\n}) {}"),
        (
            "A.java",
            'public interface A {\n/** SHOWN */\n@Query("select SECRET")\nint SHOWN();\n@A\n// SECRET\n'
            '@Get("/SHOWN") int b();\n@A\n// SECRET\nint c();\n}',
        ),
    ],
)
def test_disabled_code_and_notes_are_told_from_documentation(path, text):
    found = " ".join(quote for _, quote in quotes(path, text))
    assert (found.count("SECRET"), found.count("SHOWN")) == (0, text.count("SHOWN"))


def test_files_are_recognised_by_name():
    assert [language_of(path) for path in ("a/B.PY", "a.d.mts", "go", "a.rs/b")] == ["python", "dts", None, None]
    assert all(
        map(
            is_test_code,
            ("a/test_b.py", "a_test.go", "a.spec.tsx", "a/src/test/B.java", "conftest.py", "tests/a/tests.py"),
        )
    )
    assert all(map(is_test_code, ("crates/a/tests/support/server.rs", "test/helper.js", "tests/utils.py")))
    assert not any(map(is_test_code, ("tests/README.md", "src/test.rs", "packages/test/index.ts", "contests/a.rs")))
    assert not any(map(is_test_code, ("django/test/client.py", "jinja2/tests.py", "latest.go", "testdata/README.md")))


def test_the_table_of_languages_loads_no_parser():
    script = "import sys, query.indexing.extract.code.languages; assert 'tree_sitter' not in sys.modules"
    subprocess.run([sys.executable, "-c", script], check=True)


@pytest.mark.parametrize("limit", ["STEPS_MAX", "READS_MAX", "CPU_S_MAX"])
def test_a_parser_stops_when_its_budget_is_spent(monkeypatch, limit):
    monkeypatch.setattr(parser, limit, -1)
    assert extract_untrusted("rust", SAMPLES["a.rs"].encode(), SAMPLES["a.rs"]) is None


@pytest.mark.parametrize("size_bytes", [2_400, *soak_only(1 << 20)])
@pytest.mark.parametrize(
    ("language", "at"), [(language, at) for language, shapes in SHAPES.items() for at in range(len(shapes))]
)
def test_hostile_source_gives_a_bounded_result(language, at, size_bytes):
    text = hostile(SHAPES[language][at], size_bytes)
    assert len(extract_untrusted(language, text.encode(), text) or []) <= symbols.SPANS_READ_MAX
