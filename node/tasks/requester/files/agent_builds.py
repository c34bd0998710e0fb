"""Chooses the build folders to send with a delegated agent, and lists the missing ones.

A model reads what its agent gets, so the approval of ignored files for commands does not apply here.
"""

from __future__ import annotations

import os
from collections import defaultdict
from collections.abc import Collection, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path

from trio.to_thread import run_sync

from mesh.base.known_secrets import TEMPLATE_ENDINGS
from mesh.base.printable import escaped_exactly, first_few, truncate
from node.base.agents.catalog import task_part
from node.base.config.gate_rules import parse_rule_untrusted
from node.base.git.snapshot import Snapshot
from node.base.messages.agents import LACKING_BYTES_MAX
from node.base.messages.extra_files import EXTRA_PATHS_MAX
from node.base.messages.tasks import TaskSpec
from node.base.operations.questions import NO, YES, Question
from node.tasks.requester.files.agent_config import ConfigSource, collect_config
from node.tasks.requester.files.clone_answer import (
    BUILD_DESPITE_DENIAL,
    BUILD_NO,
    BUILD_YES,
    edit_answer,
    load_answer,
    on_declined,
)
from node.tasks.requester.files.extra_files import checked_names
from node.tasks.requester.files.file_rule import ANY_FOLDER, Kind, may_receive_ignored, should_send
from node.tasks.requester.files.folder_notes import is_among, reason_of
from node.tasks.requester.files.folder_search import folder_for, search_readable
from node.tasks.requester.files.ignored_here import list_files
from node.tasks.requester.files.whole_folder import is_build_folder, tool_folder_reason
from node.tasks.requester.request import RunRequest, Use, folder_in
from node.tasks.state.artifact_patterns import matcher
from node.tasks.state.context import TaskContext

PATTERNS_MAX = 4
"""Folders, or patterns for them, that one question names; the next task asks about the others."""
NAMED_MAX = 20


@dataclass(slots=True)
class Builds:
    """The ignored builds of a work tree, for a task that does not get its folder as it is.

    Attributes:
        lacking: The folders that it does not get, each with the reason if there is a special one.
        roots, files: The others, and their files.
        has_native: Some of these are machine code.
    """

    lacking: dict[str, str] = field(default_factory=dict)
    roots: list[str] = field(default_factory=list)
    files: dict[str, os.stat_result] = field(default_factory=dict)
    has_native: bool = False


async def choose_builds(context: TaskContext, request: RunRequest, snapshot: Snapshot) -> Builds:
    """Find the builds of a work tree, and decide which of them a task on one of the person's machines gets."""
    top = snapshot.repository.top
    if not (snapshot.ignored and request.cwd and context.is_mine(request.node)):
        return Builds()
    names = checked_names(context, top, request.cwd, (*request.with_paths, *request.agreed_paths))
    builds = Builds(await run_sync(_find_builds, top, snapshot.ignored, names))
    may_get = request.use is Use.DELEGATE and may_receive_ignored(context.directory.member(request.node))
    if builds.lacking and may_get and len(names) < EXTRA_PATHS_MAX:
        await _add_agreed(context, request, snapshot, names, builds)
    return builds


def _find_builds(top: Path, ignored: Sequence[str], names: Collection[str]) -> dict[str, str]:
    """List the build folders that ``--with`` does not send, each with the reason if it cannot be sent."""
    found: dict[str, str] = {}
    named = {f"{name}/" for name in names}
    for root in sorted(ignored):
        if "./" in named or not is_build_folder(top, root) or is_among(root, named) or is_among(root, found):
            continue
        with suppress(OSError):
            if os.listdir(top / root):
                found[root] = tool_folder_reason(str(top / root))
    return found


async def _add_agreed(
    context: TaskContext, request: RunRequest, snapshot: Snapshot, names: Collection[str], builds: Builds
) -> None:
    """Move the approved builds from the missing ones to the sent ones; raises a question about undecided ones."""
    repository, member = snapshot.repository, context.directory.member(request.node)
    answer = load_answer(context.store, repository)
    may_offer = request.answers.may_offer
    if set(answer.builds.values()) == {BUILD_NO} or not (answer.builds or may_offer):
        return
    start = folder_in(repository.top, request.cwd or repository.top)
    parts = await search_readable(context, repository, request, snapshot.ignored or (), names)
    of_builds = [part for part in parts if part.root in builds.lacking]
    whole = await folder_for(context, request.node, of_builds, request.artifacts, start)
    builds.lacking |= {root: reason_of(root, whole.left_out) for root in builds.lacking.keys() & whole.left_out.keys()}
    builds.lacking |= {part.root: part.cause for part in of_builds if part.cause}
    offered = [part for part in whole.parts if not builds.lacking[part.root]]
    denied = await _denied_source(context, request, snapshot, names, start) if offered else ""
    is_sent = partial(should_send, kind=Kind.IGNORED, use=Use.DELEGATE, member=member, has_denials=bool(denied))
    unanswered = [part.root for part in offered if is_sent(answer, part.root) is None]
    if unanswered and may_offer:
        patterns = _patterns(unanswered)[:PATTERNS_MAX]
        letter = BUILD_DESPITE_DENIAL if denied else BUILD_YES
        if request.answers.require(_question(patterns, denied)).choice == NO:
            letter = BUILD_NO
        async with edit_answer(context, repository) as answer:
            answer.builds |= dict.fromkeys(patterns, letter)
        if letter == BUILD_NO:
            await request.answers.tell(await on_declined(context, repository))
    for part in offered:
        if is_sent(answer, part.root):
            builds.roots.append(part.root)
            builds.files |= part.files
            builds.has_native |= bool(part.native)
            del builds.lacking[part.root]


def _patterns(roots: Sequence[str]) -> list[str]:
    """Return patterns for some folders; if there are many, those with the same name share a wildcard."""
    if len(roots) <= PATTERNS_MAX:
        return list(roots)
    by_name = defaultdict[str, list[str]](list)
    for root in roots:
        by_name[os.path.basename(root.removesuffix("/"))].append(root)
    patterns = []
    for name, same in by_name.items():
        if len(same) == 1:
            patterns += same
        else:
            above = os.path.commonpath([os.path.dirname(root.removesuffix("/")) for root in same])
            patterns.append(os.path.join(above, f"{ANY_FOLDER}{name}/"))
    return patterns


def _question(patterns: Sequence[str], denied: str) -> Question:
    text = (
        f"Tests may need your builds in {', '.join(map(escaped_exactly, patterns))}. The agent's model could read them"
    )
    if denied:
        text += f", and they may contain the denied {escaped_exactly(denied)}"
    prompt = "Send them when you delegate to your own machines from now on?"
    return Question(text, prompt, reason="builds", about=[text], default=NO if denied else YES, is_lasting=True)


async def _denied_source(
    context: TaskContext, request: RunRequest, snapshot: Snapshot, names: Collection[str], start: bytes
) -> str:
    """Return a file of the task that its agent may not read; empty without one."""
    assert request.agent is not None, "only agents get builds"
    agent, top = request.agent.agent, snapshot.repository.top
    config, _ = await collect_config(context, agent, ConfigSource(snapshot.repository, start))
    rules = task_part(agent).config().as_rules(config.deny)
    rules += [dict(rule.pairs) for rule in map(parse_rule_untrusted, config.rules) if rule.action == "deny"]
    denials = [rule["path"] for rule in rules if "path" in rule and rule.get("tool") not in ("Edit", "Write")]
    denials = [pattern if "/" in pattern.rstrip("/") else f"**/{pattern}" for pattern in denials]
    patterns = [pattern.removeprefix("./").strip("/") for pattern in denials if not pattern.startswith(("//", "~"))]
    if not patterns:
        return ""
    try:
        is_denied = matcher([*patterns, *(f"{pattern}/**" for pattern in patterns)])
    except ValueError:
        return patterns[0]
    listed = await list_files(context.own_git, top, "--recurse-submodules")
    listed += [*names, *snapshot.withheld, *(file.path for file in snapshot.untracked)]
    sources = (path for path in listed if not path.endswith(TEMPLATE_ENDINGS))
    return await run_sync(next, filter(is_denied, sources), "")


def with_missing_builds(spec: TaskSpec, builds: Builds) -> TaskSpec:
    """Add the names of the builds that are not sent to an agent's specification."""
    if spec.agent is None:
        return spec
    named = truncate(first_few(list(builds.lacking), NAMED_MAX, escaped_exactly), LACKING_BYTES_MAX)
    return replace(spec, agent=replace(spec.agent, lacking=named))
