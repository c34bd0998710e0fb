"""Gives a conversation the lessons in the node's file, each once in a context, without asking the node."""

from __future__ import annotations

import os

from hive.advice.lesson_block import block, fit
from node.base.agents.registry import hook_of
from node.base.projects.languages import languages_of
from node.base.projects.work_tree import TreeFinder, WorkTree, resolved, use_node_git
from node.base.storage.checksummed import read_object
from node.base.system.disk import read_start
from node.hooks.gate.seen_repository_rules import Entry
from node.hooks.protocol import LESSONS_FILE, SESSION_START
from node.hooks.provider import session_entry

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping
    from typing import Any

    from hive.advice.lesson_block import Quote
    from node.base.projects.stored_by_name import LessonsOfRepository

LOADED_BYTES_MAX = 32 << 10
"""Bytes of an instruction file that count as loaded; Codex reads no more."""
_NEW_CONTEXT = ("", "startup", "clear", "compact")
"""Sources of a start. A resumed conversation still has its lessons."""


def for_subagent(gate_dir: str, cwd: str) -> str:
    """Return all lessons, also exported ones, since some kinds of sub-agents load no instruction file."""
    return block(_choose(gate_dir, cwd)[0])


def for_conversation(gate_dir: str, report: Mapping[str, Any]) -> tuple[str, list[str]]:
    """Return the text and the ids of the lessons that a conversation lacks at its start or at a prompt."""
    agent, session, cwd = report["agent"], report["session"], report["cwd"]
    entry, version = session_entry(gate_dir, agent, session), _version(gate_dir)
    stored = entry.read() or {}
    is_start = report["name"] == SESSION_START
    is_new = is_start and report["reason"] in _NEW_CONTEXT
    if version == stored.get("version", "") and not (is_start and version):
        return "", []
    if not is_start:  # The agent may have gone into another project's folder since.
        cwd = (Entry(gate_dir, "sessions", f"{agent} {session}").read() or {}).get("start") or cwd
    paths = hook_of(agent).instruction_files(TreeFinder().nearest(cwd).top, report["transcript"])
    loaded = b"".join(read_start(path, LOADED_BYTES_MAX) or b"" for path in paths)
    quotes, lessons = _choose(gate_dir, cwd, loaded.decode(errors="replace"))
    told = [] if is_new else stored.get("told", stored.get("lessons", []))
    lacking = [lesson for lesson in lessons if lesson not in told]
    fields = {"version": version, "told": told + lacking}
    if is_new and report["reason"] != "compact":
        fields["lessons"] = lessons
    # What cannot be noted would be told at every prompt.
    if not entry.change(lambda present: present | fields) and not is_new:
        return "", []
    return block([quote for quote in quotes if quote["lesson"] in lacking]), lacking


def _version(gate_dir: str) -> str:
    try:
        found = os.stat(f"{gate_dir}/{LESSONS_FILE}")
    except OSError:
        return ""
    return f"{found.st_ino} {found.st_mtime_ns}"


def _choose(gate_dir: str, cwd: str, loaded: str = "") -> tuple[list[Quote], list[str]]:
    stored = read_object(f"{gate_dir}/{LESSONS_FILE}")
    if stored is None:
        return [], []
    scopes = {"global", *(f"language:{name}" for name in languages_of(cwd))}
    repository = None
    quotes = []
    for quote in stored["quotes"]:
        kind, _, project = quote["scope"].partition(":")
        if kind == "project" and os.path.isabs(cwd):
            repository = repository or _repository(gate_dir, cwd)
            if repository.includes(project, quote["repositories"]):
                quotes.append(quote)
        elif quote["scope"] in scopes:
            quotes.append(quote)
    return fit(quotes, stored["count_max"], loaded)[:2]


def _repository(gate_dir: str, cwd: str) -> LessonsOfRepository:
    from node.base.projects.clones import noted_identity
    from node.base.projects.stored_by_name import LessonsOfRepository

    use_node_git(gate_dir)
    tree = TreeFinder().nearest(os.path.normpath(cwd))
    identity = noted_identity(gate_dir, WorkTree(resolved(tree.top)))
    return LessonsOfRepository(gate_dir, tree.project() or "", identity)
