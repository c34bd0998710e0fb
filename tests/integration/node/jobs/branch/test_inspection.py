"""The changes of a result, judged against the rights of its step."""

from __future__ import annotations

from pathlib import Path

import pytest

from node.jobs.branch.command_files import find_pinned
from node.jobs.branch.weakened_tests import find_weakened
from node.jobs.plan.protected import PROTECTED
from node.jobs.state.actions import Inspect, Merge
from tests.fakes.job_lines import JobLine
from tests.fakes.trees import git, make_repository


async def test_protected_paths_open_only_to_an_exact_entry_under_any_spelling(tmp_path):
    top = make_repository(tmp_path / "repo", {"docs/rules.md": "", "ci/x": "", "tools/hooks/x": ""})
    (top / "CLAUDE.md").symlink_to("docs/rules.md")
    (top / ".githooks").symlink_to("tools/hooks")
    job = await JobLine.start(top, tmp_path)
    paths = {pattern.replace("**/", "deep/er/").replace("**", "x") for pattern in PROTECTED} - {".githooks/x"}
    paths |= {
        ".GitHub/Workflows/ci.yml",
        "a/claude.MD",
        "b/AGENTS.md.",
        "c/AGE\u200cNTS.md",
        "docs/rules.md",
        "tools/hooks/pre-commit",
        "secret/key",
    }
    assert len(PROTECTED) == 24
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


async def test_red_is_one_of_the_steps_own_commits(tmp_path):
    top = make_repository(tmp_path / "repo", {"test_a.py": "def test_a(): pass\n"})
    job = await JobLine.start(top, tmp_path)
    red = job.result({"test_a.py": ""})
    new = job.result({"caf\udce9": "x"}, red)
    for word, expected in ((red[:7], red), ("HEAD~1", red), ("HEAD^^", ""), (job.end, ""), ("--output=x", "")):
        found = await job.line.perform(Inspect(id="i", old=job.end, new=new, red=word))
        assert found.red == expected
    assert (found.changed, found.weakened) == (("caf\\xe9", "test_a.py"), ("test_a.py: tests removed: test_a",))
    git(top, "gc", "-q", "--prune=now")
    git(top, "cat-file", "-e", red)
    newest = job.result({"other.py": "x"})
    refreshed = await job.line.perform(
        Merge(id="m", onto=newest, old=job.end, new=new, message="m", keeps_commits=True)
    )
    again = await job.line.perform(Inspect(id="i", old=newest, new=refreshed.commit, red=red))
    assert (again.red, again.changed) == (red, found.changed)
