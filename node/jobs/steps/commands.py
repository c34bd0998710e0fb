"""The checks that a step's result must pass, and their shell commands."""

from __future__ import annotations

import re
import shlex
from typing import Final, Literal

from msgspec.structs import replace

from node.jobs.plan.placeholders import split_prompt
from node.jobs.plan.profile import Profile
from node.jobs.state.events import Merged
from node.jobs.state.job import Check, Job, Step
from node.jobs.steps import red_start

CHANGED_MAX: Final = 100
"""Changed paths that are kept of a step; with so many the whole check runs, not the affected tests."""
_TEST_NAME: Final = re.compile(r"[^-\s'\"`$\\;|&<>][^\x00-\x1f\x7f'\"`$\\;|&<>]{0,499}")


def profile_of(job: Job) -> Profile:
    """Return the profile that binds a job's steps; that of a task file is empty."""
    return job.profile if job.is_planned and job.profile else Profile()


def env_of(job: Job) -> dict[str, str]:
    """Return the variables of a job's commands."""
    return dict(profile_of(job).env)


def test_mode(job: Job, step: Step) -> Literal["tdd", "check", "none"]:
    """Return the mode to which a step is held; ``tdd`` needs a command for one test."""
    plan = step.plan
    if not job.is_planned or plan.owns == () or (plan.test == "none" and not plan.pair):
        return "none"
    return "tdd" if (plan.test == "tdd" or plan.pair) and profile_of(job).test_one and not plan.run else "check"


def must_prove(job: Job, step: Step) -> bool:
    """Tell whether a step's test must fail without its code; one that began under another profile has named none."""
    return test_mode(job, step) == "tdd" and bool(step.test) and "verify" not in step.waived


def proves_by_check(job: Job, step: Step) -> bool:
    """Tell whether the whole check takes the place of a step's new test, for want of a command for one test.

    Its tests may then stand where they cannot be told from the code, so a pass without the code is only reported.
    """
    is_due = step.plan.test == "tdd" and not step.plan.run and "verify" not in step.waived
    return is_due and test_mode(job, step) == "check" and bool(profile_of(job).check)


def is_unproved(step: Step) -> bool:
    """Tell whether the tests of a step's result have passed without its code."""
    runs = [one for one in step.results if one.kind == "red" and one.attempt == step.attempt]
    return bool(runs) and not runs[-1].passed


def is_paired(job: Job, step: Step) -> bool:
    """Tell whether another agent writes a step's test first."""
    return step.plan.pair and test_mode(job, step) == "tdd"


def objection_to_test(name: str) -> str:
    """Say why an agent's text cannot be the name of a test, such as an option or a piece of shell; empty if it can."""
    if not name:
        return 'The key "test" is missing. It names the one new test that fails without your code.'
    return '"test" must name one test, without quotes or other signs that a shell reads.' * (
        _TEST_NAME.fullmatch(name) is None
    )


def profile_commands(job: Job) -> tuple[str, ...]:
    """List the profile's commands, whose files are pinned."""
    profile = profile_of(job)
    return tuple(filter(None, (profile.check, profile.test_one, profile.affected)))


def protected_by_steps(job: Job) -> tuple[str, ...]:
    """List the patterns that any step of a job must not change."""
    return tuple(dict.fromkeys(pattern for step in job.steps.values() for pattern in step.plan.protect))


def own_paths(job: Job, step: Step) -> tuple[str, ...] | None:
    """List the patterns of the files that a step may change; None for all."""
    return None if step.plan.owns is None else (*step.plan.owns, *profile_of(job).generated)


def added_to(job: Job, step: Step) -> tuple[str, ...]:
    """List the files of a step that the lead added, and no person named."""
    return tuple(entry for entry in step.plan.owns or () if entry in job.lead.added)


def left_out(job: Job, step: Step) -> list[str]:
    """List the stray files whose changes were taken out of a step's result."""
    return [path for path in step.strays if job.is_planned and path not in step.changed]


def disowned(job: Job, step: Step) -> tuple[str, ...]:
    """List the files that an update leaves out as the merged steps did, such as a database that the tests rewrite."""
    if step.update is None:
        return ()
    merged = [one for one in job.steps.values() if one.state == "done"]
    strays = {path for one in merged for path in left_out(job, one)}
    return tuple(sorted(strays.difference(step.update.conflicts, *(one.changed for one in merged))))


def verifier_commands(step: Step) -> tuple[str, ...]:
    """List a step's own commands."""
    return tuple(one.text for one in step.plan.verify if one.kind == "run")


def checks_of(job: Job, step: Step) -> list[Check]:
    """List the checks of a step's result, cheapest first."""
    mode, plan, todo = test_mode(job, step), step.plan, []
    if must_prove(job, step):
        # Without the words for a pass: a run that finds no test must not count as a failure.
        todo.append(Check("red", step.test, step.tests_only, _with_test(profile_of(job).test_one, step.test)))
        todo.append(Check("prove", step.test, step.commit, one_test(profile_of(job), step.test)))
    elif proves_by_check(job, step) and step.tests_only:
        todo += [replace(one, kind="red") for one in _affected(job, step, step.tests_only)]
    own = [
        Check(one.kind, one.text, step.commit, "", plan.cwd, one.model, one.budget_usd, one.timeout_s)
        for one in plan.verify
    ]
    for verifier, check in zip(plan.verify, own, strict=True):
        if verifier.kind == "run":
            todo += [replace(check, kind="red_before", commit=step.start)] * verifier.red_before + [check]
    if mode != "none":
        todo += _affected(job, step, step.commit)
    todo += [one for kind in ("model", "agent") for one in own if one.kind == kind]
    if (job.is_planned or job.settings.is_reviewed) and step.commit != step.start and not step.is_documents:
        todo.append(Check("review", "", step.commit))
    return [one for one in todo if not is_waived(step, one) and not _has_passed(step, one)]


def is_waived(step: Step, check: Check) -> bool:
    """Tell whether a person has overridden a check of a step."""
    return "verify" in step.waived or check.key in step.waived


def _has_passed(step: Step, check: Check) -> bool:
    """Tell whether an agent or a model passed the same work before an override, so that nobody pays for it twice."""
    paid = [one for one in step.results if one.kind in ("model", "agent", "review")]
    passed = [(one.kind, one.text, one.commit) for one in paid if one.passed]
    return bool(step.waived) and (check.kind, check.text, step.commit) in passed


def merge_checks(job: Job, step: Step, onto: str, merged: Merged) -> list[Check]:
    """List the checks of a candidate: those that have not passed on its tree, and those that it steers on
    the control.
    """
    commit = merged.commit
    own = [
        Check("run", one.text, commit, cwd=step.plan.cwd, timeout_s=one.timeout_s)
        for one in step.plan.verify
        if one.kind == "run"
    ]
    own = [one for one in own if not is_waived(step, one)]
    check = [] if "check" in step.waived else _affected(job, step, commit)
    # An update that needed no agent comes here without any check.
    is_same_tree = onto == step.start and (step.update is None or step.attempt > 0)
    has_passed = is_same_tree and test_mode(job, step) != "none" and "verify" not in step.waived
    todo = [*([] if is_same_tree else own), *([] if has_passed else check)]
    if merged.control and "control" not in step.waived:
        steered = [one for one in own if one.text in merged.steered] + check
        todo += [replace(one, kind="control", commit=merged.control) for one in steered]
    return todo


def one_test(profile: Profile, test: str) -> str:
    """Build the command that passes only if a test ran and passed.

    The profile's words for a pass are looked for where the whole output is, so that a stored pass includes them.
    """
    command = _with_test(profile.test_one, test)
    if not profile.test_passed:
        return command
    words = shlex.quote(profile.test_passed.replace("{test}", test))
    return (
        f"out=$(sh -c {shlex.quote(command)} 2>&1); code=$?; printf '%s\\n' \"$out\"; [ $code = 0 ] || exit $code; "
        f"case \"$out\" in *{words}*) ;; *) printf 'The test did not run: the output lacks %s\\n' {words}; exit 1;; "
        "esac"
    )


def with_quotes(command: str) -> str:
    """Make each placeholder of a step's command read its text from the task's file, so that the text is never run."""
    done = ""
    for part in split_prompt(command):
        if isinstance(part, str):
            done += part
            continue
        read = f'$(cat "$HOME/quotes/{part.step}.{part.kind}")'
        done += {"": f'"{read}"', '"': read, "'": f"'\"{read}\"'"}[_open_quote(done)]
    return done


def _with_test(template: str, test: str) -> str:
    """Put a name into a template as one word, wherever in quotes the placeholder stands."""
    done, *rest = template.split("{test}")
    for piece in rest:
        done += (test if _open_quote(done) else shlex.quote(test)) + piece
    return done


def _open_quote(command: str) -> str:
    """Return the quotation mark that is open at the end of a piece of shell, or an empty text."""
    quote, is_escaped = "", False
    for sign in command:
        if not is_escaped and sign in "'\"" and quote in ("", sign):
            quote = "" if quote else sign
        is_escaped = sign == "\\" and not is_escaped and quote != "'"
    return quote


def _affected(job: Job, step: Step, commit: str) -> list[Check]:
    """Build the check of a step's change: the tests that the profile finds affected, else all."""
    profile = profile_of(job)
    if not profile.check:
        return []
    is_wide = len(step.changed) >= CHANGED_MAX or step.plan.size == "hub" or step.update
    # Only the whole check lists its failures, and only it shows that they are fixed.
    is_about_start = red_start.is_tolerated(job) or step in red_start.fixing_steps(job)
    if not profile.affected or is_wide or is_about_start:
        return [Check("check", profile.check, commit)]
    command = (
        f"tests=$(printf '%s\\n' {shlex.join(step.changed)} | sh -c {shlex.quote(profile.affected)}) || tests=; "
        f'case "$tests" in *[![:space:]]*) ;; *) tests={shlex.quote(profile.check)};; esac; exec sh -c "$tests"'
    )
    return [Check("check", "the affected tests", commit, command)]
