"""Tests of plans for `apply`: detection of files that programs run, and the consent that a plan needs."""

from __future__ import annotations

import pytest

from mesh.base.errors import Refused
from node.base.operations.questions import NO_ANSWERS, Answers
from node.tasks.apply.plan import FileChange, MergePlan, check_plan, runs_later

EXECUTES = Answers(agreed=["runs_later"], is_person=True)
ONE = (FileChange(b"a", None, (b"100644", "ab" * 20)),)


@pytest.mark.parametrize(
    "path",
    [
        b".husky/pre-commit",
        b"sub/.envrc",
        b".GitHub/Workflows/x.yml",
        b".claude/settings.json",
        b"web/package.json",
        b"Makefile",
        b"rules.mk",
        b".git-hooks/x",
        b".gitattributes",
        b"docker-compose.dev.yml",
        b".vscode/tasks.json",
        b"a/.codex/config.toml",
        b"Dockerfile.test",
        b".husky",
        b"web/.claude",
        b".github/workflows",
        b"docs/CLAUDE.md",
        b"AGENTS.md",
        b".gitconfig",
        b"fixtures/HEAD",
    ],
)
def test_files_that_programs_run_are_recognised(path: bytes):
    assert runs_later(path)


@pytest.mark.parametrize(
    "path",
    [
        b"src/main.py",
        b"husky/x",
        b"docs/makefile.md",
        b"my.package.json",
        b"github/workflows/x",
        b"\xff",
        b"tools/hooks/x",
    ],
)
def test_ordinary_files_are_not_taken_for_run_ones(path: bytes):
    assert not runs_later(path)
    assert runs_later(path, ["tools/hooks"]) == path.startswith(b"tools/hooks/")
    assert runs_later(b"tools/hooks", ["tools/hooks"]), "a link in its place"


@pytest.mark.parametrize(
    ("plan", "yes", "yes_executes", "reason"),
    [
        (MergePlan("b", "a", ONE, True, (), ()), False, False, "needs_yes"),
        (MergePlan("b", "a", ONE, False, (), (b"a",)), True, False, "runs_later"),
        (MergePlan("b", "a", ONE, True, (), (b"a",)), False, True, "needs_yes"),
        (MergePlan("b", "a", ONE, True, (b"\x1b]0;x",) * 9, ()), True, True, "conflict"),
    ],
)
def test_a_plan_needs_the_matching_consent(plan: MergePlan, yes: bool, yes_executes: bool, reason: str):
    with pytest.raises(Refused) as refused:
        check_plan(plan, "k7", EXECUTES if yes_executes else NO_ANSWERS, yes=yes)
    assert refused.value.reason == reason
    assert refused.value.message.isprintable()


def test_an_undo_with_conflicts_does_not_suggest_a_branch():
    with pytest.raises(Refused) as refused:
        check_plan(MergePlan("b", "a", ONE, True, (b"a",), ()), "k7", undo=True)
    assert "--branch" not in refused.value.hint


def test_a_plan_that_needs_no_further_consent_is_accepted():
    check_plan(MergePlan("b", "a", ONE, False, (), ()), "k7")
    check_plan(MergePlan("b", "a", (), True, (), ()), "k7")
    check_plan(MergePlan("b", "a", ONE, True, (), (b"a",)), "k7", EXECUTES, yes=True)
