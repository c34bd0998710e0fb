"""Plan for applying or undoing a result: which files change, and whether the user must agree first."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from fnmatch import translate

from mesh.base.errors import Refused
from mesh.base.printable import escaped_exactly, first_few
from node.base.agents.registry import all_agents
from node.base.operations.questions import NO_ANSWERS, Answers, Question

NAMED_MAX = 8
"""Number of files that a refusal of `apply` names; further ones are only counted."""
LISTED_MAX = 20
"""The same for the list of changes that comes with a question."""

RUNS_LATER = (
    # Git hooks and files that git reads.
    ".husky/",
    ".githooks/",
    ".git-hooks/",
    ".lefthook/",
    "lefthook.y*ml",
    ".lefthook.y*ml",
    ".pre-commit-config.yaml",
    ".lintstagedrc*",
    ".gitattributes",
    ".gitmodules",
    ".lfsconfig",
    "*.gitconfig",
    # A file that turns a directory into a git repository with its own settings.
    "head",
    # CI systems.
    ".github/workflows/",
    ".github/actions/",
    ".gitlab-ci.yml",
    ".gitlab/",
    ".circleci/",
    ".buildkite/",
    ".woodpecker/",
    ".woodpecker.y*ml",
    ".travis.yml",
    ".drone.yml",
    "appveyor.yml",
    "azure-pipelines*.yml",
    "bitbucket-pipelines.yml",
    "jenkinsfile*",
    ".ci/",
    ".hivemesh/",
    # Agents with their instruction files, and editors.
    *(name.lower() for agent in all_agents() for name in (*agent.instruction_files, *agent.project_paths)),
    ".cursorrules",
    ".windsurfrules",
    ".clinerules*",
    ".aider*",
    ".cursor/",
    ".mcp.json",
    ".vscode/",
    ".idea/",
    ".zed/",
    ".devcontainer/",
    ".devcontainer.json",
    ".dir-locals.el",
    ".exrc",
    ".nvim.lua",
    ".nvimrc",
    # Files that a shell or version manager reads on entering a directory.
    ".envrc",
    ".tool-versions",
    ".mise.toml",
    "mise.toml",
    ".autoenv*",
    # Build tools.
    "makefile",
    "gnumakefile",
    "*.mk",
    "justfile",
    ".justfile",
    "taskfile*.y*ml",
    "rakefile",
    "gruntfile.*",
    "gulpfile.*",
    "package.json",
    ".npmrc",
    ".yarnrc*",
    ".yarn/",
    ".pnp.*",
    "setup.py",
    "conftest.py",
    "noxfile.py",
    "tox.ini",
    "build.rs",
    ".cargo/",
    "build.gradle*",
    "settings.gradle*",
    "gradlew*",
    "mvnw*",
    ".mvn/",
    "cmakelists.txt",
    "dockerfile*",
    "containerfile*",
    "compose.y*ml",
    "docker-compose*.y*ml",
    "vagrantfile",
)
"""Patterns of files and directories that a program runs or obeys without asking; they apply in every directory, in
upper and lower case.
"""
_NAME_THAT_RUNS = re.compile("|".join(translate(pattern.partition("/")[0]) for pattern in RUNS_LATER))
"""The name of such a file, or of a link in the place of its outermost directory."""
_PATH_THAT_RUNS = re.compile(
    "|".join(re.escape(f"/{pattern}") + ("" if pattern.endswith("/") else r"/\Z") for pattern in RUNS_LATER)
)


@dataclass(frozen=True, slots=True)
class FileChange:
    """Change of one file.

    Attributes:
        path: Path relative to the top of the work tree.
        before: Present mode and object id; None if the file does not exist.
        after: New mode and object id; None if the file is deleted.
    """

    path: bytes
    before: tuple[bytes, str] | None
    after: tuple[bytes, str] | None

    @property
    def letter(self) -> str:
        """Letter for the kind of change, as in git: added, deleted or modified."""
        return "A" if self.before is None else "D" if self.after is None else "M"


@dataclass(frozen=True, slots=True)
class MergePlan:
    """Planned changes to a work tree.

    Attributes:
        before: Present tree.
        after: New tree.
        changes: Changed files in order.
        merged: The work tree was changed since it was sent, so both sides' changes were merged.
        conflicts: Files that cannot be merged; if there are any, nothing is changed.
        later: Changed files that a program runs later without asking.
        not_deleted: Files that the task deleted and that a sparse checkout leaves out here, so that the work tree
            cannot show it.
        now_ignored: Files that the change takes out of git and makes it ignore, and that stay.
        marked: Files that cannot be merged, and that ``changes`` leaves as git does, with conflict markers.
        is_disjoint: No file of ``changes`` was changed in the work tree too.
    """

    before: str
    after: str
    changes: tuple[FileChange, ...]
    merged: bool
    conflicts: tuple[bytes, ...]
    later: tuple[bytes, ...]
    not_deleted: tuple[bytes, ...] = ()
    now_ignored: tuple[bytes, ...] = ()
    marked: tuple[bytes, ...] = ()
    is_disjoint: bool = False

    @property
    def needs_yes(self) -> bool:
        """True if it merges both sides' changes of a file."""
        return self.merged and bool(self.changes) and not self.is_disjoint

    def list_changes(self) -> list[str]:
        """Format the first changes as lines, and count the others."""
        lines = [f"{change.letter} {escaped_exactly(os.fsdecode(change.path))}" for change in self.changes[:LISTED_MAX]]
        if len(self.changes) > LISTED_MAX:
            lines.append(f"and {len(self.changes) - LISTED_MAX} more")
        return lines

    def json(self) -> dict[str, object]:
        """Convert the plan to the JSON object that scripts rely on (docs/reference/json.md)."""
        return {
            "files": [{"path": os.fsdecode(change.path), "change": change.letter} for change in self.changes],
            "merged": self.merged,
            "runs_later": [os.fsdecode(path) for path in self.later],
            "not_deleted": [os.fsdecode(path) for path in self.not_deleted],
        }


def runs_later(path: bytes, known: Iterable[str] = ()) -> bool:
    """Return whether a program runs or obeys a file without asking.

    Args:
        path: Path relative to the top of the work tree.
        known: Further files and directories that are run, whatever their names.
    """
    # A link can replace a whole directory of such files, or one above it.
    text = os.fsdecode(path).casefold() + "/"
    folders = [f"{one.casefold()}/" for one in known]
    if any(text.startswith(folder) or folder.startswith(text) for folder in folders):
        return True
    name = text[:-1].rpartition("/")[2]
    return bool(_NAME_THAT_RUNS.match(name) or _PATH_THAT_RUNS.search(f"/{text}"))


def check_plan(
    plan: MergePlan,
    task: str,
    answers: Answers = NO_ANSWERS,
    *,
    notes: Sequence[str] = (),
    undo: bool = False,
    yes: bool = False,
    markers: bool | None = None,
) -> None:
    """Refuse a plan that has conflicts, and ask for the consent that it needs.

    Args:
        plan: Planned changes.
        task: Id of the task, for hints.
        answers: Those of the call.
        notes: Sentences that are shown with a question about the merge.
        undo: Whether the plan undoes an applied result.
        yes: The user agrees although a file was also changed here since it was sent.
        markers: The user agrees to a merge, even with conflict markers; None if these are not offered.

    Raises:
        Refused: Reason ``conflict``, ``runs_later`` or ``needs_yes``.
    """
    verb = "Undo" if undo else "Apply"
    if plan.conflicts or (plan.marked and not markers):
        message = (
            f"{'undoing the changes' if undo else 'the result'} conflicts with your work tree in "
            f"{name_some(plan.conflicts or plan.marked)}; nothing was changed"
        )
        if plan.conflicts:
            raise Refused(message, reason="conflict", hint="move or edit these files, then run the command again")
        hint = f"to write conflict markers: hivemesh apply {task[:12]} --markers"
        prompt = f"{verb} it with conflict markers?"
        details = [*notes, *plan.list_changes()]
        question = Question(message, prompt, reason="conflict", hint=hint, about=[plan.after], details=details)
        (NO_ANSWERS if markers is None else answers).confirm(question)
    if plan.later:
        message = f"the result changes files that programs run later without asking: {name_some(plan.later)}"
        answers.confirm(runs_later_question(message, f"hivemesh diff {task[:12]}", plan.after))
    # The yes to conflict markers was one to the merge too.
    if plan.needs_yes and not (yes or markers or plan.marked):
        answers.confirm(merge_question(plan, "it was sent", verb, notes))


def runs_later_question(message: str, diff_command: str, *about: str) -> Question:
    """Ask about changed files that programs run later."""
    prompt = "Have you checked them, and want them changed?"
    hint = f"check these files first ({diff_command}), then add --yes-executes"
    return Question(message, prompt, reason="runs_later", hint=hint, about=about)


def merge_question(plan: MergePlan, since: str, verb: str = "Apply", notes: Sequence[str] = ()) -> Question:
    """Ask about a merge with the edits that the user has made ``since`` some event."""
    message = f"your work tree was changed since {since}; both sides' changes can be merged without a conflict."
    details = [*notes, *plan.list_changes()]
    hint = "add --yes to merge them"
    return Question(message, f"{verb} it?", reason="needs_yes", hint=hint, about=[plan.after], details=details)


def name_some(paths: tuple[bytes, ...]) -> str:
    """Name the first of some files for a message, and count the others."""
    return first_few([os.fsdecode(path) for path in paths], NAMED_MAX, escaped_exactly)
