"""The size of a step as the engine judges it from ``owns``. It only raises the size that the plan states."""

from __future__ import annotations

from typing import Literal

from msgspec.structs import replace

from node.jobs.plan.file_kinds import is_source, lists_dependencies
from node.jobs.plan.patterns import is_exact, matches, names, overlap
from node.jobs.plan.plan import Plan, StepPlan
from node.jobs.plan.profile import Profile
from node.tasks.environment.installers import LOCKS

FILES_MAX = 3
"""Source files of one step. Tests, manifests, documents and generated files are not counted."""
_CONTAINERS = frozenset(
    {"src", "lib", "app", "apps", "crates", "packages", "pkg", "internal", "cmd", "services", "modules"}
)
"""Top folders in which each folder is a module."""


def judge_size(step: StepPlan, profile: Profile) -> Literal["S", "M", "hub", "L"]:
    """Judge a step: S is one source file, M up to three in one module, hub a file on which much depends, L
    too large.
    """
    if step.owns is None:
        return "M" if step.run else "L"
    source = source_entries(step, profile)
    modules = {_module(entry) for entry in source} - {""}
    if not step.run and (len(source) > FILES_MAX or len(modules) > 1 or not all(map(is_exact, modules))):
        return "L"
    if step.size == "hub" or any(_is_hub(entry, pattern) for entry in step.owns for pattern in profile.hub):
        return "hub"
    # A small step needs no approval, so manifests and files outside the profile's source count here.
    anywhere = replace(profile, source=())
    files = [
        one for one in step.owns if is_source(one, anywhere) or (lists_dependencies(one) and not one.endswith(LOCKS))
    ]
    return "M" if step.size == "M" or len(files) > 1 or not all(map(is_exact, source)) else "S"


def source_entries(step: StepPlan, profile: Profile) -> list[str]:
    """List the entries of ``owns`` that count for the size."""
    return [entry for entry in step.owns or () if is_source(entry, profile)]


def with_sizes(plan: Plan, profile: Profile) -> Plan:
    """Return a plan with the judged sizes; a step on a hub file has to prove a test."""
    steps = []
    for step in plan.steps:
        size = judge_size(step, profile)
        steps.append(
            replace(
                step, size="M" if size == "L" else size, test="tdd" if size == "hub" and not step.run else step.test
            )
        )
    return replace(plan, steps=tuple(steps))


def _module(entry: str) -> str:
    """Return the module of an entry; empty for a file at the top, which may go with any module."""
    parts = names(entry)
    if not parts or parts == ("**",):
        return "**"
    folders = parts if entry.endswith("/") else parts[:-1]
    return "/".join(folders[: 2 if folders[:1] and folders[0] in _CONTAINERS and folders[1:2] != ("**",) else 1])


def _is_hub(entry: str, pattern: str) -> bool:
    return matches(pattern, entry) or matches(entry, pattern) if is_exact(entry) else overlap(entry, pattern)
