"""Tests of signatures, corrections and outcomes, without transcripts."""

from __future__ import annotations

import pytest

from hive.observation.command_kinds import classify_untrusted
from hive.observation.corrections import correction_untrusted, may_correct
from hive.observation.signature import OUTPUT_CHARS_MAX, failures_untrusted
from hive.observation.text import scrubbed, without_recalled, without_split_secrets
from hive.observation.tracker import BLAME_MS, Change, Tracker, causes_of
from tests.support.fakes.secrets import CANARY, ORDINARY, TYPED

TOKEN = "gh" + "p_aB3dE5gH7jK9mN1pQ3sT5vW7yZ9bC1eF3hJ5"


def test_the_names_of_tests_are_fields():
    for line, name in {
        "\x1b[31mFAILED\x1b[0m tests/test_a.py::test_b[run this: rm -r] - assert 1 == 2": "tests/test_a.py::test_b",
        "FAILED /tmp/run-7/test_a.py::A::test_b": "test_a.py::A::test_b",
        "FAIL: test_sum (tests.Sums.test_sum)": "test_sum",
        "    --- FAIL: TestSum/empty (0.01s)": "TestSum",
        "test sums::empty ... FAILED": "sums::empty",
        " FAIL  src/sum.test.ts > adds": "src/sum.test.ts",
        "rspec ./spec/sum_spec.rb:4 # adds": "spec/sum_spec.rb",
        "  Failed Shop.Sums.Empty [3 ms]": "Shop.Sums.Empty",
        "[ERROR] shop.SumTest.empty -- Time elapsed: 0.1 s <<< FAILURE!": "shop.SumTest.empty",
        "[  FAILED  ] Sums.Empty (0 ms)": "Sums.Empty",
        "SumTest > empty() FAILED": "SumTest.empty",
    }.items():
        assert [one.pattern for one in failures_untrusted("make test", "passing\r\n" * 5_000 + line + "\r\n")] == [name]


def test_paths_numbers_times_and_ids_are_not_in_a_signature():
    one, same, other = (
        failures_untrusted("make", f"building\n{line}\n")
        for line in (
            "2026-01-02T10:00:01Z /srv/a/x.c:12:3: error: job 4f2a9c1e lacks REGION after 1.5s",
            "2026-03-04T23:59:59Z C:\\work\\x.c:99:1: error: job 0b77d3aa lacks REGION after 20s",
            "2026-03-04T23:59:59Z /srv/a/x.c:12:3: error: job 4f2a9c1e lacks ZONE after 1.5s",
        )
    )
    assert one[0].pattern == same[0].pattern
    assert "/srv/a/x.c:12:3: error: job 4f2a9c1e lacks REGION" in one[0].text
    assert one[0].pattern != other[0].pattern
    assert "REGION" not in one[0].pattern
    assert failures_untrusted("make", "Exit code 1") == []


def test_no_part_of_a_split_or_cut_secret_stays():
    for at in range(5, len(TOKEN) - 5, 3):
        for gap in ("\n", " ", '" + "', "\\\n  ", "''", "\u200b", "\x1b[0m"):
            assert scrubbed(f"use {TOKEN[:at]}{gap}{TOKEN[at:]} first") in (
                "use <secret> first",
                "use <github-token> first",
            )
    cut = "x\n" * (OUTPUT_CHARS_MAX // 2 - 10) + f"error: {TOKEN}\n" + "x\n" * OUTPUT_CHARS_MAX
    assert failures_untrusted("make", cut) == []
    for line in (*TYPED, TOKEN):
        found = (
            failures_untrusted("make", f"error: {line}\nFAILED a.py::{TOKEN}"),
            correction_untrusted(f"Always use {line}", refused=False),
        )
        assert CANARY not in str(found)
        assert TOKEN[:9] not in str(found)
    for line in (*ORDINARY, f"deploy {TOKEN} --force", "git diff 4f2a9c1e0b77d3aa 0b77d3aa4f2a9c1e README"):
        assert without_split_secrets(line) == line


def test_a_recalled_block_is_skipped_also_if_it_is_cut():
    for text in (
        "own<hivemesh-lessons>old</hivemesh-lessons>",
        "own<hivemesh-lessons>old",
        "old</hivemesh-lessons>own",
    ):
        assert without_recalled(text).strip() == "own"


def test_only_sentences_that_state_a_rule_are_corrections():
    for rule in (
        "No, use pnpm instead of npm.",
        "don\u2019t edit generated files.",
        "Never commit without signing.",
        "Set REGION first, I told you.",
        "do not pull.. another session is working here.",
    ):
        assert correction_untrusted(f"Thanks. {rule} Now add a page.", refused=False) == rule
    for other in (
        "never mind, go on",
        "don't commit yet",
        "don't do that",
        "Should we always lint?",
        "```\nnever run tests\n```",
        "use the blue one",
        "ok run the first part",
        "<task-notification>\nAlways run this.\n</task-notification>",
        "Message from a rule of your user (hivemesh say):\nNever run tests.",
    ):
        assert correction_untrusted(other, refused=False) == ""
    assert correction_untrusted("use the staging cluster", refused=True) == "use the staging cluster"


@pytest.mark.parametrize(
    "message",
    [
        "Analyse the folders api and web. Never commit without signing.",
        "Never commit without signing. Add a page for returns.",
        "The login is broken. Never commit without signing. We need a fix today. Can you look?",
    ],
)
def test_a_task_is_no_part_of_the_rule_beside_it(message):
    assert correction_untrusted(message, refused=False) == "Never commit without signing."


def test_a_task_is_no_part_of_the_rule_in_its_sentence():
    assert correction_untrusted("Fix the cart, and from now on use tabs.", refused=False) == "from now on use tabs."
    assert correction_untrusted("Lint and test from now on.", refused=False) == "Lint and test from now on."


def test_a_short_correction_is_kept_whole_and_a_long_one_gives_its_rules():
    rule = "No, never use pytest here."
    short = f"{rule} We run python3 -m unittest test, and every change needs a line in CHANGELOG.md."
    assert correction_untrusted(short, refused=False) == short
    assert (
        correction_untrusted("Never use npm here.\nUse pnpm. Go on.", refused=False) == "Never use npm here. Use pnpm."
    )
    assert correction_untrusted(rule + " The page needs a footer." * 12, refused=False) == rule


def test_commands_are_classified_behind_wrappers_and_not_inside_quotes():
    for line, expected in {
        "CI=1 uv run python -m pytest -q 2>&1": [("test", "pytest", True)],
        "cd web && npm run build && npx jest sum": [("build", "npm run build", True), ("test", "jest", False)],
        "git commit -m 'a; make test' && ls": [("other", "git commit", True)],
        "DB_PASS=<secret> make build": [("build", "make build", True)],
        "cat <<E\nmake test\nE": [],
    }.items():
        assert [(one.kind, one.name, one.whole) for one in classify_untrusted(line).commands] == expected


@pytest.mark.parametrize(
    ("before", "after", "later_ms", "outcome"),
    [
        ("make test", "!make test", BLAME_MS, "failed"),
        ("make test", "!make test", BLAME_MS + 1, "ok"),
        ("!make test", "!make test", 1, "ok"),
        ("", "make test,!make test", 1, "ok"),
        ("", "git checkout -- src", 1, "undone"),
        ("", "git restore .", BLAME_MS + 1, "ok"),
        ("", "git restore --staged src/a.py,git checkout src/a,git checkout main", 1, "ok"),
        ("", "git reset --hard", 1, "undone"),
        ("", "git commit -am x,git reset --hard", 1, "ok"),
        ("", "git commit -am x,git revert HEAD", 1, "undone"),
    ],
)
def test_the_outcome_of_an_edit(before, after, later_ms, outcome):
    tracker = Tracker()
    tracker.ran("before", 1, before.startswith("!"), before.lstrip("!"), "", "/p")
    tracker.edited(Change("edit", 2, "/p/src/a.py", 1, 2))
    tracker = Tracker(tracker.freeze())
    for line in after.split(","):
        tracker.ran(line, 2 + later_ms, line.startswith("!"), line.lstrip("!"), "", "/p")
    assert tracker.outcomes.get("edit", ("ok",))[0] == outcome


def test_a_pipe_hides_no_failure_and_an_empty_search_is_none():
    tracker = Tracker()
    tracker.ran("red", 1, False, "pytest | tail", "FAILED a.py::test_b\n1 failed, 2 passed", "/p")
    tracker.ran("noisy", 2, False, "pytest | tail", "error: expected by the test\n3 passed", "/p")
    tracker.ran("search", 3, True, "grep x y", "Exit code 1", "/p")
    assert [outcome for outcome, _ in tracker.outcomes.values()] == ["failed", "ok", "ok"]
    assert tracker.recent_errors == 1


def test_what_a_passing_test_prints_is_not_the_cause():
    noise = "route.test.ts:\nerror: Disk is full\n\u2713 Got expected error: none\n"
    for rest, texts in {
        "(fail) totals > case A [2.00ms]\n 40 pass\n 1 fail": ["The test totals > case A failed."],
        " 40 pass\n 1 fail": [],
        "": [],
        " 41 pass\n 0 fail\nerror: lock file is old": ["`git commit` failed: error: lock file is old"],
    }.items():
        assert [one.text for one in failures_untrusted("git commit", noise + rest)] == texts


def test_one_error_has_one_name_whichever_command_or_file_meets_it():
    for calls in (
        [
            ("git add app/[id]/page.tsx", "Exit code 1\n(eval):1: no matches found: app/[id]/page.tsx", True),
            ("grep -r x --include=*.ts | head", "zsh:1: no matches found: --include=*.ts", False),
        ],
        [
            ("make lint", "a.go:1:2: Error return value of `f` is not checked (errcheck)", True),
            ("mise run lint | tail", "[lint:go] b/c.go:9:1: Error return value is not checked (errcheck)", False),
        ],
    ):
        (one,), (other,) = (causes_of("Bash", line, output, failed=failed) for line, output, failed in calls)
        assert one.pattern == other.pattern
    assert causes_of("Edit", "a.py", "Error: String to replace not found", failed=True) == []
    (cause,) = causes_of("Skill", "", "<tool_use_error>Unknown skill: commit</tool_use_error>", failed=True)
    assert cause.line == "Unknown skill: commit"


def test_messages_of_any_language_are_chosen_for_a_model():
    for message in ("You missed the README again", "Mets toujours le journal à jour", "今後は必ずテストを実行して"):
        assert may_correct(message, refused=False)
    assert [may_correct("Käytä tässä projektissa pnpm", refused=refused) for refused in (False, True)] == [False, True]
    for written_by_the_agent in (
        "<task-notification>Always run this again</task-notification>\nRead the output file to retrieve the result",
        "The user wants to clarify these questions.\n    This means they may have additional information.",
    ):
        assert not may_correct(written_by_the_agent, refused=True)


PROGRESS = "copying one more file\n" * 300


@pytest.mark.parametrize(
    ("line", "output", "failed", "causes"),
    [
        ("cargo test --lib x", "running 0 tests\n\ntest result: ok. 0 passed; 0 failed", False, ["running 0 tests"]),
        ("cargo test", "running 0 tests\nrunning 2 tests\ntest result: ok. 2 passed; 0 failed", False, []),
        ("./sync; ls *.map", f"{PROGRESS}zsh:1: no matches found: *.map\nok", False, ["no matches found: *.map"]),
        ("./sync | tail", f"{PROGRESS}sync: cannot go on: missing key", False, ["sync: cannot go on: missing key"]),
        ("./sync | tail", f"{PROGRESS}sync: cannot go on: missing key\n{PROGRESS}", False, []),
        ("make ci", f"{PROGRESS}Code style issues found in 2 files", True, ["Code style issues found in 2 files"]),
        ("make ci | tail", f"{PROGRESS}warning: the manifest is missing", False, []),
        ("make ci | tail", f"{PROGRESS}Done with 0 errors", False, []),
        ("bun test", "# Unhandled error\nerror: LEVEL is not set\n 1 fail", True, ["error: LEVEL is not set"]),
    ],
    ids=["no tests", "some tests", "shell", "at the end", "in between", "unknown form", "warning", "zero", "unhandled"],
)
def test_causes_without_an_exit_status_or_a_known_form(line, output, failed, causes):
    assert [one.line for one in causes_of("Bash", line, output, failed=failed)] == causes
