"""The grammar of plans, in TOML or JSON. It also reads the task files of claudectl and the plan files of anthrex."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection
from typing import Any, Literal

from msgspec.structs import replace

from mesh.base.errors import Usage
from mesh.base.printable import one_line
from mesh.base.quantities import read_minutes, read_usd
from node.jobs.plan.checks import USD_MAX, find_problems
from node.jobs.plan.document import read_document_untrusted
from node.jobs.plan.errors import PROBLEMS_MAX, Place, PlanError, Problem, quoted
from node.jobs.plan.fields import Fields
from node.jobs.plan.patterns import names
from node.jobs.plan.placeholders import KINDS, dotted_words, step_name
from node.jobs.plan.plan import Part, Plan, Requirement, StepPlan, Verifier
from node.jobs.plan.profile import Profile
from node.jobs.plan.profile_keys import override

RETRIES_MAX = 4
"""Retries of a step, which has five attempts at most."""
PARALLEL_MAX = 32
_WEEK_S = 7 * 86400
_VERIFIER_KINDS: dict[str, Literal["run", "model", "agent"]] = {
    "run": "run",
    "command": "run",
    "brain": "model",
    "model": "model",
    "agent": "agent",
}
_UNUSED_OF_PLAN = ("max_readers", "max_bounces")
_UNUSED_OF_STEP = (
    "interface_change",
    "test_mode_reason",
    "priority",
    "epic",
    "scout_refs",
    "strength",
    "tool_calls",
    "tokens",
    "resume",
    "atomic",
    "atomic_reason",
    "race",
)
_UNUSED_OF_PROFILE = (
    "setup",
    "modules",
    "module_graph",
    "module_names",
    "module_test",
    "module_tests",
    "build_check",
    "check_timeout_secs",
    "full_triggers",
    "slow_tests",
    "timing_tests",
    "test_paths",
    "skip_markers",
    "full_shards",
    "toolchain_id",
)
"""Keys of other tools that are accepted and have no effect; the reader is told."""


def parse_plan_untrusted(
    data: bytes,
    source: str = "plan.toml",
    *,
    by_agent: bool = False,
    known: Collection[str] | None = (),
    is_change: bool = False,
    profile: Profile | None = None,
    resolve: Callable[[str], str] | None = None,
    notes: list[str] | None = None,
) -> Plan:
    """Read and check a plan.

    Args:
        data: The file.
        source: Its name in sentences.
        by_agent: It is an agent's report, which chooses no machines, models, budgets or commands.
        known: Names of the steps and parts that the job has already; None assumes all that the plan refers to.
        is_change: It changes a plan, so it need not state ``decided`` and ``out_of_scope``.
        profile: With it, coverage and sizes are checked too.
        resolve: Turns a ``cwd`` into a folder of the repository, or raises ``Usage``. In a task file a missing one is
            ``.``.
        notes: Gets a sentence for each key that has no effect.

    Raises:
        PlanError: With all problems, each with its line.
    """
    document = read_document_untrusted(data, source)
    is_list = isinstance(document.value, list)
    reader = _Reader(resolve)
    top = Fields({"task": document.value} if is_list else document.value, (), reader.problems)
    plan = reader.plan(top, known or ())
    known = _referred_to(plan) if known is None else known
    if (plan.goal or by_agent) and not is_change and (by_agent or not reader.is_anthrex):
        for key, about in (
            ("decided", "the open questions that the plan answers"),
            ("out_of_scope", "what it leaves out"),
        ):
            if key not in top.places:
                top.report("goal", f"{quoted(key)} is missing: a list of {about}; it may be []")
    if not (plan.goal or by_agent or is_change):
        for key in sorted({"goal", "decided", "out_of_scope", "requirement", "part"} & top.places.keys())[:1]:
            top.report(
                key,
                f"{quoted(key)} belongs to a plan, which needs a 'goal' that is not empty; "
                "without one nothing is reviewed",
            )
    # A key that could not be read would be reported again as missing.
    broken = {problem.place[:2] for problem in reader.problems}
    for problem in find_problems(plan, profile, known, by_agent=by_agent):
        place = reader.origin(problem.place)
        if place not in broken and (place or not broken):
            reader.problems.append(Problem(place, problem.text))
    if reader.problems:
        raise PlanError(document.sentences(Problem(one.place[is_list:], one.text) for one in reader.problems))
    if notes is not None and reader.unused:
        notes.append(f"{document.source}: these keys have no effect here: {', '.join(reader.unused)}")
    return plan


def _referred_to(plan: Plan) -> set[str]:
    """List the names that a plan needs, replaces or quotes, and the empty one, since a change may have no task."""
    needed = (name for members in (plan.steps, plan.parts) for one in members for name in one.after)
    quotes = (name for step in plan.steps for name, kind in dotted_words(step.run or step.prompt) if kind in KINDS)
    return {"", *needed, *quotes, *(step.replaces for step in plan.steps)}


class _Reader:
    """One pass over a document, which remembers where each field of the plan came from."""

    def __init__(self, resolve: Callable[[str], str] | None) -> None:
        self.problems: list[Problem] = []
        self.unused: dict[str, None] = {}
        self.is_anthrex = False
        self._resolve = resolve
        self._tables: dict[Place, Fields] = {}

    def origin(self, place: Place) -> Place:
        """Return the place in the document of a place in the plan."""
        table, rest = (place[:2], place[2:]) if place[:2] in self._tables else ((), place)
        fields = self._tables[table]
        return (*fields.places[str(rest[0])], *rest[1:]) if rest and rest[0] in fields.places else fields.place

    def plan(self, top: Fields, known: Collection[str]) -> Plan:
        self._tables[()] = top
        retries = _retries(top)
        goal = top.text("goal").strip()
        # The table of idle work is read by node.jobs.profile.
        top.table("idle")
        steps = [
            self._step(one, retries, "" if goal else ".")
            for one in self._list("steps", top.tables("task", "tasks", "step", "steps"))
        ]
        plan = Plan(
            steps=_after_quoted(steps, known),
            name=top.text("name", chars_max=200),
            goal=goal,
            decided=top.texts("decided") or (),
            out_of_scope=top.texts("out_of_scope") or (),
            requirements=tuple(
                map(_requirement, self._list("requirements", top.tables("requirement", "requirements")))
            ),
            parts=tuple(map(_part, self._list("parts", top.tables("part", "parts")))),
            profile=self._profile(top.table("profile")),
            budget_usd=_budget(top),
            parallel=top.whole("parallel", "max_writers", low=1, high=PARALLEL_MAX),
        )
        self._close(top, _UNUSED_OF_PLAN)
        return plan

    def _list(self, field: str, tables: list[Fields]) -> list[Fields]:
        self._tables.update({(field, at): fields for at, fields in enumerate(tables)})
        return tables

    def _close(self, fields: Fields, unused: tuple[str, ...]) -> None:
        for key in unused:
            if fields.has(key) and fields.raw(key):
                self.unused[key] = None
        fields.close()

    def _step(self, fields: Fields, retries: int | None, cwd: str) -> StepPlan:
        self.is_anthrex |= fields.has("acceptance")
        for inner in ("how", "route", "budget"):
            fields.lift(inner)
        is_report = fields.word(("code", "docs", "research", "review"), "kind") in ("research", "review")
        owns = fields.texts("owns")
        done_when = fields.texts("done_when", "acceptance") or ()
        test_name = fields.text("test_to_write", chars_max=512)
        size: Any = fields.word(("S", "M", "hub", "L"), "size") or ""
        if size == "L":
            fields.report("size", "a task of size L is too large; split it")
        own_retries = _retries(fields)
        step = StepPlan(
            name=step_name(fields.text("name", "id", chars_max=200)),
            prompt=fields.text("prompt", "brief"),
            run=fields.text("run", "command"),
            title=fields.text("title", chars_max=200),
            after=_after(fields),
            owns=() if is_report and owns is None else owns,
            covers=fields.texts("covers") or (),
            done_when=(*done_when, f"the test {test_name} passes") if test_name else done_when,
            size="" if size == "L" else size,
            test=fields.word(("tdd", "check", "none"), "test", "test_mode") or "",
            stage=fields.whole("stage", low=1, high=200) or 1,
            replaces=step_name(fields.text("replaces", chars_max=200)),
            cwd=self._folder(fields, cwd),
            on=fields.text("on", "peer", chars_max=200) or "any",
            where=fields.texts("where", chars_max=200) or (),
            role=fields.text("role", chars_max=200),
            agent=fields.text("agent", "runtime"),
            model=fields.text("model"),
            effort=fields.text("effort"),
            budget_usd=_budget(fields),
            max_retries=retries if own_retries is None else own_retries,
            timeout_s=_timeout(fields),
            protect=fields.texts("protect") or (),
            verify=tuple(_verifier(one) for one in fields.tables("verify", "verifiers", "checks", text_as="run")),
            pair=fields.flag("pair"),
            fixes_tests=fields.flag("fixes_tests"),
            risk=fields.text("risk", chars_max=1000),
        )
        self._close(fields, _UNUSED_OF_STEP)
        return step

    def _folder(self, fields: Fields, default: str) -> str:
        cwd = fields.text("cwd", chars_max=1024) or default
        if self._resolve is None or not cwd:
            return cwd if cwd.startswith("/") else "/".join(names(cwd))
        try:
            return self._resolve(cwd)
        except Usage as error:
            fields.report("cwd", error.message)
            return ""

    def _profile(self, fields: Fields | None) -> dict[str, object]:
        if fields is None:
            return {}
        found: dict[str, object] = {}
        is_anthrex = fields.has("single_test")
        for key in [key for key in fields.unread() if key not in _UNUSED_OF_PROFILE][:PROBLEMS_MAX]:
            value = fields.raw(key)
            if key == "test_passed" and is_anthrex and isinstance(value, str):
                # There it is a regular expression, here plain text.
                value = re.sub(r"\\(\W)", r"\1", value.strip("^$"))
            elif key == "env" and isinstance(value, dict):
                value = {
                    name: one.replace("{worktree}", ".") if isinstance(one, str) else one for name, one in value.items()
                }
            try:
                override(Profile(), {key: value})
            except Usage as error:
                fields.report(key, one_line(error.message_and_hint, 300))
            else:
                found[key] = value
        self._close(fields, _UNUSED_OF_PROFILE)
        return found


def _verifier(fields: Fields) -> Verifier:
    """Read ``run = "..."``, ``brain = "..."`` or ``agent = "..."``; ``model`` alone is a question, beside ``agent`` a
    model's name.
    """
    key = fields.word(tuple(_VERIFIER_KINDS), "kind")
    if key is not None:
        text = fields.text("text", "command", "prompt")
    else:
        given = [
            one for one in _VERIFIER_KINDS if fields.has(one) and (one != "model" or not fields.has("agent", "brain"))
        ]
        texts = [fields.text(one) for one in given]
        if len(given) > 1:
            fields.report(
                given[1], f"a verifier has both {quoted(given[0])} and {quoted(given[1])}; make it two verifiers"
            )
        key, text = (given[0], texts[0]) if given else ("run", "")
    verifier = Verifier(
        _VERIFIER_KINDS[key], text, fields.text("model"), _budget(fields), _timeout(fields), fields.flag("red_before")
    )
    if verifier.red_before and verifier.kind != "run":
        fields.report("red_before", "'red_before' goes only with 'run'")
    if not text.strip() and not fields.unread():
        fields.report(key, "a verifier needs a command to 'run', or a question for the 'model' or an 'agent'")
    for spelling in _VERIFIER_KINDS:
        fields.raw(spelling)
    fields.close()
    return verifier


def _requirement(fields: Fields) -> Requirement:
    requirement = Requirement(fields.text("id", chars_max=200), fields.text("text", chars_max=4096))
    fields.close()
    return requirement


def _part(fields: Fields) -> Part:
    fields.lift("how")
    name = step_name(fields.text("name", "id", chars_max=200))
    part = Part(
        name, fields.text("brief", "prompt"), fields.texts("owns") or (), _after(fields), fields.texts("covers") or ()
    )
    fields.close()
    return part


def _after(fields: Fields) -> tuple[str, ...]:
    return tuple(
        dict.fromkeys(map(step_name, fields.texts("after", "needs", "depends_on", "deps", chars_max=200) or ()))
    )


def _budget(fields: Fields) -> float | None:
    return fields.number("budget_usd", low=0.0001, high=USD_MAX, read=read_usd)


def _retries(fields: Fields) -> int | None:
    retries = fields.whole("max_retries", "retries", low=0, high=1000)
    return None if retries is None else min(retries, RETRIES_MAX)


def _timeout(fields: Fields) -> int | None:
    seconds = fields.whole("timeout_s", low=1, high=_WEEK_S)
    minutes = fields.number("timeout_min", "minutes", low=0.01, high=_WEEK_S // 60, read=read_minutes)
    if minutes is None:
        return seconds
    if seconds is not None:
        fields.report("timeout_s", "'timeout_s' and 'timeout_min' mean the same; keep one")
    fields.places["timeout_s"] = fields.places["timeout_min"]
    return max(1, round(minutes * 60))


def _after_quoted(steps: list[StepPlan], known: Collection[str]) -> tuple[StepPlan, ...]:
    """Make each step come after those whose text it quotes."""
    every = {step.name for step in steps} | set(known)

    def quoted_by(step: StepPlan) -> list[str]:
        return [
            name
            for name, kind in dotted_words(step.run or step.prompt)
            if kind in KINDS and name in every and name != step.name
        ]

    return tuple(replace(step, after=tuple(dict.fromkeys((*step.after, *quoted_by(step))))) for step in steps)
