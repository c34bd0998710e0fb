"""The changes of a result, judged against the rights of its step."""

from __future__ import annotations

from pathlib import Path

import pytest

from node.jobs.branch.weakened_tests import LINES_MAX, changed_lines, find_weakened
from node.jobs.plan.command_files import find_pinned
from node.jobs.plan.protected import PROTECTED
from tests.support.fakes.job_lines import JobLine
from tests.support.fakes.trees import git, make_repository


async def test_protected_paths_open_only_to_an_exact_entry_under_any_spelling(tmp_path):
    top = make_repository(tmp_path / "repo", {"docs/rules.md": "", "ci/x": "", "tools/hooks/x": ""})
    (top / "CLAUDE.md").symlink_to("docs/rules.md")
    (top / ".githooks").symlink_to("tools/hooks")
    job = await JobLine.start(top, tmp_path)
    paths = {pattern.replace("**/", "deep/er/").replace("**", "x").replace("*", "c") for pattern in PROTECTED}
    paths -= {".githooks/x"}
    paths |= {
        ".GitHub/Workflows/ci.yml",
        "a/claude.MD",
        "b/AGENTS.md.",
        "c/AGE\u200cNTS.md",
        "docs/rules.md",
        "tools/hooks/pre-commit",
        "secret/key",
    }
    assert len(PROTECTED) == 35
    files = dict.fromkeys([*paths, "src/a.py", "docs/other.md"], "x")
    assert set((await job.inspect(files, owns=("**",), protected=("secret",))).protected) == paths
    assert (await job.inspect(files, owns=tuple(files), protected=("secret",))).protected == ()
    links = {".github": Path("docs"), ".claude": Path("docs"), "tools": Path("docs"), "plain": Path("docs")}
    assert set((await job.inspect(links)).protected) == {".github", ".claude", "tools", "tools/hooks/x"}
    found = await job.inspect(
        {"ci/x": None, "CI/y": "", "src/a": "", "src/b": "", "out/c": ""},
        owns=("ci/x", "src/a"),
        protect=("ci/**",),
        generated=("out",),
    )
    assert (found.protected, found.unowned) == (("CI/y", "ci/x"), ("CI/y", "src/b"))


async def test_the_files_of_a_check_are_pinned_also_absent_ones(tmp_path):
    files = {
        "Makefile": "",
        "real.sh": "",
        "package.json": "{}",
        "boot.sh": "",
        "requirements.txt": "",
        ".hivemesh/setup": "sh boot.sh\npip install -r requirements.txt\n",
    }
    top = make_repository(tmp_path / "repo", files)
    (top / "check.sh").symlink_to("real.sh")
    job = await JobLine.start(top, tmp_path, setup_yes=True)
    change = dict.fromkeys(
        (
            "GNUmakefile",
            "real.sh",
            "package.json",
            "boot.sh",
            "requirements.txt",
            "pytest.py",
            "src/Makefile",
            "CHECK.SH",
        ),
        "new",
    )
    commands = ("make test && ./check.sh package.json", "python3 -m pytest {test}")
    assert (await job.inspect(change, commands=commands, owns=("*",))).pinned == (
        "CHECK.SH",
        "GNUmakefile",
        "boot.sh",
        "pytest.py",
        "real.sh",
    )
    assert (await job.inspect(change, commands=commands, owns=tuple(change))).pinned == ()


@pytest.mark.parametrize(
    ("verifier", "pinned"),
    [
        ("grep -q JWT auth.py && test -f out.txt", ""),
        ("pytest tests/test_a.py; python3 tests/test_a.py", ""),
        ("python3 new.py && ./new.sh && just test", ""),
        ("cd sub && timeout 5 bash -eo pipefail run.sh auth.py", "sub/run.sh"),
        ("sh -c 'uv run python grade.py'", "grade.py"),
        ("sh < sub/run.sh; if (", "sub/run.sh"),
        ("make -C sub", "sub/GNUmakefile sub/Makefile sub/makefile"),
    ],
)
def test_a_verifier_pins_only_what_it_runs(verifier, pinned):
    assert (
        sorted(
            find_pinned((), (verifier,), "", {"auth.py", "grade.py", "sub/run.sh", "sub/Makefile", "tests/test_a.py"})
        )
        == pinned.split()
    )


@pytest.mark.parametrize(
    ("check", "pinned"),
    [
        ("MOCK=1 pytest tests.py && flake8 app.py setup.py", ""),
        ("uv run python -m pytest -q tests.py::test_a -c ci.ini", "ci.ini"),
        ("npx eslint --config ci.ini app.py; mypy --config-file=grade.py app.py", "ci.ini grade.py"),
        ("python tests.py; python setup.py test", "setup.py tests.py"),
        ("pytest grade.py; unknown app.py", "app.py grade.py"),
    ],
)
def test_a_check_pins_what_it_obeys_and_not_what_it_examines(check, pinned):
    tracked = {"app.py", "tests.py", "setup.py", "ci.ini", "grade.py"}
    assert sorted(find_pinned((check,), (), "", tracked) & tracked) == pinned.split()


def test_weakened_tests_are_named_and_moved_ones_are_not():
    two = "def test_a():\n    assert 1\n    assert 2\ndef test_b():\n    assert 3\n"
    rust = "fn a() {}\n#[cfg(test)]\nmod tests {\n    #[test]\n    fn adds() { assert!(true); }\n}\n"
    assert (
        find_weakened([("test_old.py", two, None), ("test_new.py", "", two), ("lib.rs", rust, "fn b() {}\n" + rust)])
        == []
    )
    assert find_weakened(
        [
            (
                "test_a.py",
                two,
                two.replace("    assert 2", "    # assert 2").replace("def test_b", "@pytest.mark.skip\ndef test_b"),
            ),
            ("a.test.js", "it('adds', () => {})\nit('subtracts', () => {})", "it.only('adds', () => {})"),
            ("a_test.go", "func TestAdd(t *testing.T) {}", None),
            ("lib.rs", rust, rust.replace("#[test]", "#[test]\n#[ignore]")),
            ("ATest.java", "@Test\nvoid adds() {}", "void adds() {}"),
        ]
    ) == [
        "test_a.py: 1 more mark that skips tests",
        "test_a.py: 1 assertion fewer",
        "a.test.js: tests removed: subtracts",
        "a.test.js: 1 more mark that skips tests",
        "a_test.go: deleted, with the tests TestAdd",
        "lib.rs: 1 more mark that skips tests",
        "ATest.java: tests removed: adds",
    ]


async def test_the_commit_for_a_new_test_is_the_start_with_the_tests_of_the_result(tmp_path):
    top = make_repository(tmp_path / "repo", {"test_a.py": "def test_a(): pass\n", "a.py": "old"})
    job = await JobLine.start(top, tmp_path)
    files = {"test_a.py": "", "tests/data": "x", "probe.sh": "x", "a.py": "new", "caf\udce9": "x"}
    found = await job.inspect(files, test="./probe.sh")
    assert (found.changed[1], found.weakened) == ("caf\\xe9", ("test_a.py: tests removed: test_a",))
    git(top, "gc", "-q", "--prune=now")
    await job.line.refs.lend()
    assert git(top, "diff", "--name-only", job.end, found.red).split() == ["probe.sh", "test_a.py", "tests/data"]
    assert (await job.inspect(files, test="./probe.sh")).red == found.red
    assert ((await job.inspect({"a.py": "new"}, test="t")).red, (await job.inspect(files)).red) == (job.end, "")


async def test_that_commit_has_the_dependencies_that_the_step_adds_unless_they_are_its_whole_change(tmp_path):
    manifests = ["api/requirements-dev.txt", "pyproject.toml", "uv.lock"]
    top = make_repository(tmp_path / "repo", dict.fromkeys((*manifests, "a.py"), ""))
    job = await JobLine.start(top, tmp_path)
    files = dict.fromkeys((*manifests, "test_a.py", "CHANGELOG.md"), "new")
    for more, taken in (({"a.py": "new"}, manifests), ({}, [])):
        found = await job.inspect(files | more, test="test_a.py")
        assert git(top, "diff", "--name-only", job.end, found.red).split() == sorted([*taken, "test_a.py"])


async def test_a_merge_can_leave_out_the_files_that_a_step_does_not_own(tmp_path):
    job = await JobLine.start(make_repository(tmp_path / "repo", {"README": "old", "gone": "x"}), tmp_path)
    merged = await job.merge({"src/a": "x", "README": "new", "gone": None, "new": "x"}, only=("src",))
    assert git(job.top, "diff", "--name-only", job.end, merged.commit) == "src/a"


OLD_TEST = "import a\n\ndef test_a():\n    assert a.f() == 1\n    assert a.g()\n"


@pytest.mark.parametrize(
    ("new", "lines"),
    [
        (OLD_TEST.replace("== 1", "== 2"), ["- assert a.f() == 1", "+ assert a.f() == 2"]),
        (OLD_TEST.replace("():\n", "():\n    return\n"), ["+ return"]),
        (OLD_TEST.replace("def", "@skip\ndef"), ["+ @skip"]),
        (OLD_TEST + "def test_a(): pass\n", ["+ def test_a(): pass"]),
        (OLD_TEST.replace("    assert a.g", "def test_b(): pass\ndef unused():\n    assert a.g"), ["+ def unused():"]),
        (OLD_TEST + "def test_b(): pass\ndel test_a\n", ["+ del test_a"]),
        (None, ["- def test_a():", "- assert a.f() == 1", "- assert a.g()"]),
        ("from b import c\n" + OLD_TEST + "\n\n@mark.slow\ndef test_b():\n    assert c\n", []),
    ],
)
def test_all_changes_to_existing_tests_are_shown_but_not_new_tests_and_imports(new, lines):
    assert changed_lines([("test_a.py", OLD_TEST, new), ("test_new.py", "", "assert 1")]) == (
        lines and ["test_a.py:", *lines]
    )


@pytest.mark.parametrize(
    ("old", "added", "is_shown"),
    [
        ("t.test('a', ct => {\n})\n", "t.test('b', ct => {\n  ct.end()\n})", False),
        ("t.test('a', ct => {\n})\n", "const fs = require('fs')", False),
        ("t.test('a', ct => {\n})\n", "const out = require('child_process').execSync('make')", True),
        ("const { f } = require('../lib')\nf()\n", "const { f } = require('./fake')", True),
        ("import { f } from '../lib';\nf();\n", "import { f, g } from '../lib';", False),
        ("from a import f\nf()\n", "from a import f, g", False),
        ("from a import f\nf()\n", "from fakes import f", True),
        ("from a import f\nf()\n", "from a import g as f", True),
        ("from a import f\nf()\n", "from fakes import *", True),
        ("import a\na.f()\n", "import fakes as a", True),
        ("use a::f;\nf();\n", "use quickcheck::{quickcheck, Gen};", False),
        ("use a::f;\nf();\n", "use fakes::f;", True),
    ],
)
def test_an_import_is_shown_if_it_runs_code_or_gives_an_old_name_a_new_meaning(old, added, is_shown):
    assert changed_lines([("tests/a", old, f"{old}{added}\n")]) == ["tests/a:", f"+ {added}"] * is_shown


OLD_CLASS = "class TestOld(TestCase):\n    def test_a(self):\n        assert f()\n"
NEW_CLASS = "class TestNew(TestCase):\n    def setUp(self):\n        g()\n    def test_a(self):\n        assert g()\n"
OLD_BLOCK = "describe('old', () => {\n  it('a', f);\n});\n"


@pytest.mark.parametrize(
    ("old", "new", "first_line"),
    [
        (OLD_CLASS, f"{OLD_CLASS}\n\n{NEW_CLASS}", None),
        (OLD_CLASS, f"{NEW_CLASS}\n\n{OLD_CLASS}", None),
        (OLD_BLOCK, OLD_BLOCK + OLD_BLOCK.replace("old", "new"), None),
        (OLD_CLASS, OLD_CLASS + NEW_CLASS.replace("TestNew", "TestOld"), "+ class TestOld(TestCase):"),
        (OLD_CLASS, OLD_CLASS + NEW_CLASS.replace("TestNew", "TestCase"), "+ class TestCase(TestCase):"),
        (OLD_CLASS, OLD_CLASS.replace("    def", "    pass\nclass NeverRun:\n    def"), "- def test_a(self):"),
        (OLD_CLASS, f"{OLD_CLASS}class Patch:\n    lib.f = int\n", "+ class Patch:"),
        (OLD_CLASS, f"{OLD_CLASS}{NEW_CLASS}f = int\n", "+ f = int"),
    ],
)
def test_a_new_class_of_tests_is_no_change_unless_it_touches_the_old_ones(old, new, first_line):
    assert changed_lines([("tests/a", old, new)])[1:2] == ([first_line] if first_line else [])


def test_the_changed_lines_of_a_huge_test_are_bounded():
    old, new = ("\n".join(f"assert f({number}) == {value}" for number in range(50_000)) for value in (1, 2))
    assert changed_lines([("test_a.py", old, new)])[LINES_MAX:] == [f"and {100_001 - LINES_MAX} more lines"]
