"""The rules of repositories that are in force: those of the work tree, those of HEAD, and every line met before.

A line that was met stays until a person ends it. Otherwise an agent could get rid of it with a commit, a stash or
another branch.
"""

from __future__ import annotations

import os
import time

from node.base.projects.work_tree import RULE_FILES, TreeFinder, WorkTree, is_within, resolved
from node.base.projects.work_tree import RULES_FILE as RULES_FILE
from node.base.storage.checksummed import digest, read_object
from node.base.system.disk import read_start
from node.hooks.gate.seen_repository_rules import Entry

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable
    from typing import Any

    from node.hooks.gate.rules.repository_file import Parsed

FILE_BYTES_MAX = 128 << 10
"""Bytes of a rule file; a larger one counts as broken, and the lines within the limit hold."""
RULES_MAX = 2000
"""Lines remembered for one repository; with more, its file counts as broken."""
VERSIONS_MAX = 64
"""Commits and work tree versions of a repository that are known to have been read; an older one is read again."""
TREES_MAX = 64
"""Repositories with rules that one session is under; with more, its calls that change something ask."""
GIT_S = 1.0
"""Seconds that git has in one call of the hook; after them HEAD's file counts as broken. It is long so that load
changes no verdict.
"""
_PATIENT_GIT_S = 10.0


class RulesInForce:
    """Collects the lines of repositories for one call.

    Args:
        gate_dir: The gate's folder.
        remember: Store what is new.
        built_in: The result of :func:`read_repository` for a task's tree.

    Attributes:
        rules: Compiled rules by their text.
        broken: ``{file, line, why}`` of everything that could not be read.
        tops: The work trees that were looked at.
        start: The folder in which the session began; empty if unknown.
    """

    def __init__(self, gate_dir: str, *, remember: bool, built_in: dict[str, Any] | None = None) -> None:
        self.gate_dir = gate_dir
        self._remember = remember
        self._built_in = built_in or {"rules": [], "versions": {}}
        self._until = time.monotonic() + GIT_S
        self.rules: dict[str, dict[str, Any]] = {rule["text"]: rule for rule in self._built_in["rules"]}
        self.broken: list[dict[str, Any]] = []
        self.tops: list[str] = []
        self.start = ""

    def add_session(self, agent: str, session: str, trees: list[WorkTree], start: str = "") -> None:
        """Add the work trees of a call, and those that its session met earlier; ``start`` is given when the session
        begins.
        """
        entry = Entry(self.gate_dir, "sessions", f"{agent} {session}")
        stored = self._stored(entry) if session else {}
        earlier, self.start = stored.get("trees", {}), stored.get("start", "")
        met = {
            tree.common_dir: tree.top for tree in trees if self._add_tree(tree) or (not earlier and tree is trees[0])
        }
        for common_dir, top in earlier.items():
            if common_dir not in met:
                self._add_rules(self._stored(Entry(self.gate_dir, "repositories", common_dir)).get("rules", ()))
                self._add_tree(WorkTree(top), is_current=False)
        if len(earlier | met) > TREES_MAX:
            self.broken.append(
                _broken(RULES_FILE, f"the session has met more than {TREES_MAX} repositories with rules")
            )
        if session and self._remember and (start or met.keys() - earlier.keys()) and len(earlier) <= TREES_MAX:
            entry.change(
                lambda present: {"trees": met | present.get("trees", {}), "start": start or present.get("start", "")}
            )

    def _stored(self, entry: Entry) -> dict[str, Any]:
        fields = entry.read()
        if fields is None:
            self.broken.append(_broken(entry.path, "this file of remembered rules is damaged; delete it"))
        elif fields and self._remember:
            entry.mark_used()
        return fields or {}

    def _add_rules(self, rules: Iterable[dict[str, Any]]) -> None:
        self.rules.update((rule["text"], rule) for rule in rules)

    def _add_tree(self, tree: WorkTree, *, is_current: bool = True) -> bool:
        """Add a work tree's lines, and its broken ones if the call takes place there; returns whether it
        has any rules.
        """
        if tree.top in self.tops:
            return False
        self.tops.append(tree.top)
        in_main = (
            tree.linked
            and tree.common_dir.endswith("/.git")
            and self._add_tree(WorkTree(tree.common_dir[:-5]), is_current=False)
        )
        entry = Entry(self.gate_dir, "repositories", tree.common_dir)
        stored = self._stored(entry)
        news = _read_news(tree, self._built_in["versions"] | stored.get("versions", {}), self._until - time.monotonic())
        if news["versions"] and self._remember:
            entry.change(lambda present: _merged(present, news, tree))
        rules = [*stored.get("rules", ()), *news["rules"]]
        self._add_rules(rules)
        if is_current:
            self.broken += news["broken"]
        if len({rule["text"] for rule in rules}) > RULES_MAX:
            self.broken.append(_broken(RULES_FILE, f"more than {RULES_MAX} lines were met in this repository"))
        return bool(rules or in_main)


def read_repository(top: str) -> dict[str, Any]:
    """Read the lines of a work tree and its HEAD, for a gate that has no memory."""
    return _read_news(WorkTree(resolved(top)), {}, _PATIENT_GIT_S)


def remembered_folders(gate_dir: str) -> list[str]:
    """List the main work trees of the repositories that hooks have met."""
    folder = f"{gate_dir}/repositories"
    entries = (read_object(f"{folder}/{name}") or {} for name in (os.listdir(folder) if os.path.isdir(folder) else ()))
    return [one["common_dir"].removesuffix("/.git") for one in entries if "common_dir" in one]


def list_rules(gate_dir: str, folder: str) -> dict[str, Any] | None:
    """List the lines of the repository that holds a folder; None if there is no repository.

    Returns:
        ``top``; ``rules`` as ``{text, file, line, origin}``; ``ignored`` and ``broken`` lines as
        ``{file, line, text, why}``.
    """
    trees = TreeFinder().around(resolved(folder))
    if not trees:
        return None
    rules: dict[str, dict[str, Any]] = {}
    notes: Parsed = {"ignored": [], "broken": []}
    for tree in trees:
        files = _work_tree_files(tree)
        here, committed = _parse(files), _read_head(tree, _PATIENT_GIT_S)[0] if tree.head_version() else _parse({})
        memory = RulesInForce(gate_dir, remember=False)
        memory.add_session("", "", [tree])
        for origin, found in (
            ("work tree", here["rules"]),
            ("HEAD", committed["rules"]),
            ("remembered", list(memory.rules.values())),
        ):
            for rule in found:
                rules.setdefault(
                    rule["text"], {"text": rule["text"], "file": rule["file"], "line": rule["line"], "origin": origin}
                )
        notes["ignored"] += here["ignored"] + [note for note in committed["ignored"] if note["file"] not in files]
        notes["broken"] += memory.broken
    return {"top": trees[0].top, "rules": list(rules.values()), **notes}


def end_rule(gate_dir: str, folder: str, text: str) -> None:
    """Forget a line that is no longer in the repository's files, for all sessions. Only a person may ask for this.

    Raises:
        Usage: The line is not in force, or is still in a file.
        OurFault: The memory cannot be written.
    """
    from mesh.base.errors import OurFault, Usage

    def find() -> dict[str, Any] | None:
        return next(
            (rule for rule in (list_rules(gate_dir, folder) or {}).get("rules", ()) if rule["text"] == text), None
        )

    def without(present: dict[str, Any]) -> dict[str, Any]:
        return present and {
            **present,
            "rules": [rule for rule in present["rules"] if rule["text"] != text],
            "versions": {},
        }

    rule = find()
    if rule is None:
        raise Usage("this repository has no such line", hint="list the lines: hivemesh rule")
    if rule["origin"] != "remembered":
        raise Usage(
            f"the line is still in {rule['file']} ({rule['origin']})", hint="delete it there and commit that first"
        )
    for tree in TreeFinder().around(resolved(folder)):
        entry = Entry(gate_dir, "repositories", tree.common_dir)
        if not entry.change(without):
            raise OurFault(f"cannot change {entry.path}")
    if find():
        raise Usage(
            f"the line is still in {rule['file']} of the main work tree", hint="delete it there and commit that first"
        )


def _read_news(tree: WorkTree, known: dict[str, Any], git_s: float) -> dict[str, Any]:
    """Read the versions of the files that are not known yet.

    Returns:
        Their ``rules``; the ``versions`` read, each with its broken lines; all that is ``broken`` now.
    """
    files, commit = _work_tree_files(tree), tree.head_version()
    rules, versions, broken = [], {}, []
    if commit and (version := f"commit {commit}") not in known:
        parsed, is_whole = _read_head(tree, git_s)
        rules, broken = parsed["rules"], parsed["broken"]
        if is_whole and tree.head_version() == commit:
            versions[version] = broken
    elif commit:
        broken = known[version]
    # a line is mended as soon as the work tree's file is
    broken = [note for note in broken if note["file"] not in files]
    if files:
        version = " ".join(f"{name} {data and digest(data)!r}" for name, data in files.items())
        if version not in known:
            parsed = _parse(files)
            rules, versions[version] = rules + parsed["rules"], parsed["broken"]
        broken += (known | versions)[version]
    return {"rules": list({rule["text"]: rule for rule in rules}.values()), "versions": versions, "broken": broken}


def _merged(present: dict[str, Any], news: dict[str, Any], tree: WorkTree) -> dict[str, Any]:
    rules = list({rule["text"]: rule for rule in (*present.get("rules", ()), *news["rules"])}.values())
    versions = present.get("versions", {}) | (news["versions"] if len(rules) <= RULES_MAX else {})
    return {
        **present,
        "common_dir": tree.common_dir,
        "rules": rules[:RULES_MAX],
        "versions": dict(list(versions.items())[-VERSIONS_MAX:]),
    }


def _work_tree_files(tree: WorkTree) -> dict[str, bytes | None]:
    paths = {name: resolved(f"{tree.top}/{name}") for name in RULE_FILES if os.path.lexists(f"{tree.top}/{name}")}
    return {
        name: read_start(path, FILE_BYTES_MAX + 1) if is_within(path, tree.top) else None
        for name, path in paths.items()
    }


def _read_head(tree: WorkTree, git_s: float) -> tuple[Parsed, bool]:
    from node.base.projects.committed_files import read_committed

    try:
        return _parse(read_committed(tree, RULE_FILES, FILE_BYTES_MAX, git_s)), True
    except OSError as error:
        return {
            "rules": [],
            "ignored": [],
            "broken": [_broken(f"HEAD:{RULES_FILE}", error.strerror or str(error))],
        }, False


def _parse(files: dict[str, bytes | None]) -> Parsed:
    found: Parsed = {"rules": [], "ignored": [], "broken": []}
    for name, data in files.items():
        from node.hooks.gate.rules.repository_file import parse_file_untrusted

        if data is None:
            found["broken"].append(_broken(name, "it is not a readable file inside the repository"))
            continue
        if len(data) > FILE_BYTES_MAX:
            found["broken"].append(_broken(name, f"it is larger than {FILE_BYTES_MAX >> 10} KiB"))
            data = data[:FILE_BYTES_MAX].rpartition(b"\n")[0]
        for kind, lines in parse_file_untrusted(name, data).items():
            found[kind] += lines
    return found


def _broken(file: str, why: str) -> dict[str, Any]:
    return {"file": file, "line": 1, "text": "", "why": why}
