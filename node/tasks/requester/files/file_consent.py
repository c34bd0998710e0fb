"""Decides which uncommitted files are sent with a task, and asks the user about undecided ones.

Every untracked file, decrypted file, hidden edit and file of ``--with`` passes this check.
"""

from __future__ import annotations

import os
import shlex
from collections import defaultdict
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import cache, partial
from pathlib import Path

from trio.to_thread import run_sync

from mesh.base.names import NodeId
from mesh.base.ports import Member
from mesh.base.printable import escaped_exactly, first_few
from node.base.git.repository import Repository
from node.base.git.untracked import Choice, Uncommitted
from node.base.operations.questions import CHOOSE, NO_ANSWERS, YES, Answer, Answers, Question
from node.tasks.requester.files.clone_answer import CloneAnswer, asked_id, edit_answer, load_answer, on_declined
from node.tasks.requester.files.clone_options import agreed_paths
from node.tasks.requester.files.denied_paths import Denial, denied_in_request
from node.tasks.requester.files.extra_files import checked_names, git_for
from node.tasks.requester.files.file_rule import is_approved, may_receive_ignored
from node.tasks.requester.files.find_private import PrivateFile, find_copies, find_private, is_database_folder
from node.tasks.requester.files.ignored_here import has_secret_name, list_ignored
from node.tasks.requester.files.private_files import Origin, is_private_path
from node.tasks.requester.files.recipients import excluded_machines
from node.tasks.requester.files.tracked_files import TrackedFiles, tracked_lister
from node.tasks.requester.files.whole_folder import DECLINED, find_withheld, ignored_origin, is_build_folder, list_parts
from node.tasks.requester.request import RunRequest
from node.tasks.state.context import TaskContext
from node.tasks.state.left_output import parents

ANSWERED_MAX = 5_000
"""Files of a clone whose approval is stored; beyond that, an approval covers one task."""
PICKED_MAX = 12
"""Files of one question that a person can answer one by one."""
NAMED_MAX = 5
DENIED = "since the agent may not read it"
UNNAMED = "since it may be private (--with sends it)"
"""Reasons for which a file stays here, beside ``DECLINED``."""


@dataclass(frozen=True, slots=True)
class FileConsent:
    """The consent to the files of one piece of work.

    Attributes:
        members: The machines that may get them; at least one.
        yes: ``--yes`` is given, which sends the private files without an answer this once.
        named: The paths of ``--with`` and those that the clone's answer sends, from the top of the work tree.
        cwd: The folder from which the person types paths, if it is not the top.
        find_denied: Selects the paths that the work's agent may not read; it may block.
        unreadable: Files in ``named`` folders that stay here for a denial.
    """

    context: TaskContext
    repository: Repository
    members: Sequence[Member | None]
    answers: Answers = NO_ANSWERS
    yes: bool = False
    named: Collection[str] = ()
    cwd: Path | None = None
    find_denied: Callable[[list[str]], Mapping[str, Denial]] | None = None
    unreadable: Collection[str] = ()

    @property
    def _answer(self) -> CloneAnswer:
        return load_answer(self.context.store, self.repository)

    def list_declined(self) -> list[str]:
        """List the declined paths that ``--with`` does not name."""
        return [path for path in self._answer.withheld if path not in self.named]

    async def choose_tree(self, files: Uncommitted) -> Choice:
        """Decide on the files of a snapshot; raises the questions that are open."""
        withheld = {}
        if self.find_denied:
            # An edit is as readable as its file, so only a denial that binds commands keeps it here.
            edited = await self._find_denials(await files.list_edited())
            withheld = {path: DENIED for path, denial in edited.items() if denial.binds_commands}
        origins = dict.fromkeys(files.untracked, Origin.UNTRACKED)
        choice = await self._choose(origins, files.unrecorded, files.list_ignored)
        return Choice(withheld | choice.withheld, choice.private)

    async def choose_extra(
        self, paths: Iterable[str], unrecorded: Collection[str], ignored: Sequence[str], left_out: Collection[str]
    ) -> Choice:
        """Decide on the files of ``--with``, given the ignored paths and those that the snapshot has ``left_out``."""
        top = self.repository.top

        @cache
        def is_in_build(folder: str) -> bool:
            return any(is_build_folder(top, f"{above}/") for above in parents(f"{folder}/"))

        def origin_of(path: str) -> Origin:
            if path.startswith("../"):
                return Origin.UNTRACKED
            return ignored_origin(path, in_build=is_in_build(os.path.dirname(path)))

        async def read_ignored() -> list[str]:
            return list(ignored)

        origins = await run_sync(lambda: {path: origin_of(path) for path in paths})
        return await self._choose(origins, unrecorded, read_ignored, left_out)

    async def confirm(self, names: Collection[str]) -> None:
        """Require approval for the private files of a snapshot that was taken for another machine."""
        answer = self._answer
        files = {name: PrivateFile(name) for name in names}
        unanswered = {name: file for name, file in files.items() if not self._stored_decision(answer, name, file)}
        if unanswered and await self._ask(unanswered):
            raise self._question(dict.fromkeys(unanswered, "")).as_refusal()

    async def list_needing_consent(self, paths: list[str]) -> set[str]:
        """Select the files of a folder without git that must not count as committed, so that they get a decision."""
        top = self.repository.top
        answer = self._answer
        ignored = await list_ignored(git_for(self.context, self.repository), self.context.own_git, top)
        selected = {path for path in paths if answer.withholds(path)}
        selected.update(await self._find_denials(paths))
        origins = {path: Origin.UNTRACKED for path in paths if path not in selected}
        nothing = TrackedFiles(str(top), lambda *_: b"")
        return selected.union(await self._find(origins, [], ignored, list(selected), lambda: nothing))

    async def _choose(
        self,
        origins: Mapping[str, Origin],
        unrecorded: Collection[str],
        read_ignored: Callable[[], Awaitable[list[str]]],
        left_out: Collection[str] = (),
    ) -> Choice:
        paths = list(dict.fromkeys([*origins, *unrecorded]))
        if not paths:
            return Choice()
        answer = self._answer
        is_named = await run_sync(self._named_predicate)
        withheld = {path: DECLINED for path in unrecorded if answer.withholds(path) and not is_named(path)}
        withheld |= dict.fromkeys(await self.keep_denied([path for path in paths if path not in withheld]), DENIED)
        others = {path for path in paths if path not in withheld and not is_named(path)}
        if not others:
            return Choice(withheld)
        origins = {path: origin for path, origin in origins.items() if path in others}
        unrecorded = [path for path in unrecorded if path in others]
        staying = [*withheld, *left_out, *self.unreadable]
        tracked = tracked_lister(self.context, self.repository, [*unrecorded, *staying])
        private = await self._find(origins, unrecorded, await read_ignored(), staying, tracked)
        unanswered = {}
        for path, file in private.items():
            verdict = self._stored_decision(answer, path, file)
            if verdict is False:
                withheld[path] = DECLINED
            elif verdict is None and (file.is_log or _is_secret_in_agreed_folder(answer, path)):
                withheld[path] = UNNAMED
            elif verdict is None and not self.yes:
                unanswered[path] = file
        if unanswered:
            withheld |= dict.fromkeys(await self._ask(unanswered), DECLINED)
        keys = {self._key(path, file) for path, file in private.items() if path not in withheld}
        return Choice(withheld, tuple(sorted(keys)))

    def _named_predicate(self) -> Callable[[str], bool]:
        """Return a predicate for files that are named themselves, or by a wholly private folder. It blocks."""
        whole = set()
        for name in self.named:
            is_database = is_database_folder(self.repository.top / name)
            # A sibling is judged as untracked, so a word in a name such as ../design-tokens is not enough.
            origin = Origin.UNTRACKED if name.startswith("../") else Origin.IGNORED
            is_private = is_private_path(f"{name}/file", origin)
            if is_database or is_private or os.path.basename(name) in ("log", "logs"):
                whole.add(name)
        return lambda path: path in self.named or not whole.isdisjoint(parents(path))

    async def _find(
        self,
        origins: Mapping[str, Origin],
        unrecorded: list[str],
        ignored: list[str],
        withheld: list[str],
        tracked: Callable[[], TrackedFiles],
    ) -> dict[str, PrivateFile]:
        """Find the private files, and the copies of all files that are withheld unless approved."""
        top = self.repository.top
        answer = self._answer
        declined = self.list_declined()

        def find() -> dict[str, PrivateFile]:
            private = find_private(top, origins, unrecorded, tracked)
            staying = [path for path, file in private.items() if not self._stored_decision(answer, path, file)]
            is_named = self._named_predicate()
            sent = [name for name in self.named if is_named(f"{name}/") or not os.path.isdir(top / name)]
            sent += [path for path in private if path not in staying]
            parts = list_parts(top, ignored, sent, declined, tracked)
            sources = find_withheld(top, parts, [*declined, *withheld, *staying], tracked)
            others = {path: origin for path, origin in origins.items() if path not in private}
            return private | find_copies(top, others, sources)

        return await run_sync(find)

    def _key(self, path: str, file: PrivateFile) -> str:
        """Return the key under which a file's approval is stored."""
        if file.kind:
            for folder in parents(path):
                if folder in self.named:
                    return f"{folder}/ ({file.kind})"
        return file.unit

    def _stored_decision(self, answer: CloneAnswer, path: str, file: PrivateFile) -> bool | None:
        """Return the stored answer about a private file, which may stem from the question about ignored ones."""
        key = self._key(path, file)
        if all(is_approved(answer, key, member) for member in self.members):
            return True
        for around in (path, *parents(path)):
            if around in answer.paths or around in answer.private or around in self.named:
                break
            if asked_id(around) in answer.asked:
                return False
        return None

    async def _ask(self, files: Mapping[str, PrivateFile]) -> list[str]:
        """Ask about some private files, store the answer, and return the declined paths."""
        causes = {file.unit: file.cause for file in files.values()}
        kinds = {self._key(path, file) for path, file in files.items()}.difference(causes)
        question = self._question(causes, sorted(kinds))
        given = self.answers.require(question)
        agreed = _picked(given, causes)
        # A confirmation that is given in advance shows nobody the question, so it is for this task alone.
        if self._is_persistent() and question.question["digest"] in self.answers.given:
            keys = [self._key(path, file) for path, file in files.items() if file.unit in agreed]
            await self._store(keys, [unit for unit in causes if unit not in agreed])
        elif given.choice != YES and not self.answers.may_store:
            raise question.as_refusal()
        return [path for path, file in files.items() if file.unit not in agreed]

    def _is_persistent(self) -> bool:
        """Check whether the answer is stored. For another person's machine, an approval covers one task."""
        return self.answers.may_store and all(member and member.mine for member in self.members)

    def _question(self, causes: Mapping[str, str], kinds: Sequence[str] = ()) -> Question:
        units = list(causes)
        shown = [escaped_exactly(unit) + (f" ({cause})" if cause else "") for unit, cause in causes.items()]
        them = "it" if len(units) == 1 else "them"
        prompt = f"Send {them} this time?"
        if self._is_persistent():
            machines = "own machines" if all(map(may_receive_ignored, self.members)) else "own machines and workers"
            prompt = f"Send {them} to your {machines} from now on, also for agents?"
            if kinds:
                prompt = f"A yes also covers future files: {first_few(kinds, NAMED_MAX, escaped_exactly)}. {prompt}"
        top = self.repository.top
        typed = [os.path.relpath(top / unit, os.path.realpath(self.cwd or top)) for unit in units[:NAMED_MAX]]
        keep = escaped_exactly(" ".join(f"--keep {shlex.quote(path)}" for path in typed))
        can_pick = 1 < len(units) <= PICKED_MAX
        return Question(
            f"these uncommitted files may be private: {first_few(shown, NAMED_MAX)}",
            prompt,
            reason="untracked",
            hint=f"add --yes to send {them} once, or answer for good with --send or --keep: hivemesh task files {keep}",
            about=[prompt, *units],
            paths=[{"path": unit, "files": 1} for unit in units] if can_pick else (),
            pick="send" if can_pick else None,
        )

    async def _store(self, agreed: Collection[str], declined: Collection[str]) -> None:
        covers_workers = not all(map(may_receive_ignored, self.members))
        async with edit_answer(self.context, self.repository) as answer:
            if len(answer.private) + len(agreed) <= ANSWERED_MAX:
                answer.private |= dict.fromkeys(agreed, covers_workers)
            # A no for a worker leaves the yes for the person's own machines.
            declined = [path for path in declined if path not in answer.private and path not in answer.paths]
            answer.declined += declined
        if declined:
            await self.answers.tell(await on_declined(self.context, self.repository, declined))

    async def _find_denials(self, paths: list[str]) -> Mapping[str, Denial]:
        if self.find_denied is None or not paths:
            return {}
        return await run_sync(self.find_denied, paths)

    async def keep_denied(self, paths: list[str]) -> list[str]:
        """Select the paths that a denial withholds; raises a question about denials that only bind tools."""
        denials = await self._find_denials(paths)
        answer = self._answer
        unanswered = defaultdict[str, list[str]](list)
        for path, denial in denials.items():
            if not (denial.binds_commands or path in answer.despite_denial):
                unanswered[denial.text].append(path)
        if self.answers.may_offer and self._is_persistent():
            for text, asked in unanswered.items():
                if len(answer.despite_denial) + len(asked) <= ANSWERED_MAX:
                    answer = await self._ask_about_denial(text, asked)
        return [
            path for path, denial in denials.items() if denial.binds_commands or not answer.despite_denial.get(path)
        ]

    async def _ask_about_denial(self, text: str, paths: list[str]) -> CloneAnswer:
        can_pick = 1 < len(paths) <= PICKED_MAX
        question = Question(
            f"Your deny rule {escaped_exactly(text)} keeps the agent's tools from reading "
            f"{first_few(paths, NAMED_MAX, escaped_exactly)}. Its shell commands are not blocked, here or there, "
            "and the model sees what they print",
            f"Send {'it' if len(paths) == 1 else 'them'} to agents' tasks from now on?",
            reason="denied",
            about=[text, *paths],
            is_lasting=True,
            paths=[{"path": path, "files": 1} for path in paths] if can_pick else (),
            pick="send" if can_pick else None,
        )
        agreed = _picked(self.answers.require(question), paths)
        async with edit_answer(self.context, self.repository) as answer:
            answer.despite_denial |= {path: path in agreed for path in paths}
        return answer


def consent_for(context: TaskContext, repository: Repository, requests: Sequence[RunRequest]) -> FileConsent:
    """Return the consent for requests that differ only in their machine."""
    top = repository.top
    answer = load_answer(context.store, repository)
    names = []
    for request in requests:
        agreed, _ = agreed_paths(context, request, answer, top)
        names.append(set(checked_names(context, top, request.cwd or top, (*request.with_paths, *agreed))))
    first = requests[0]
    has_agent = first.agent or first.terminal or first.calling_agent
    return FileConsent(
        context,
        repository,
        [member_or_me(context, request.node) for request in requests],
        answers=first.answers,
        yes=first.yes,
        named=set.intersection(*names),
        cwd=first.cwd,
        find_denied=partial(denied_in_request, context, repository, first) if has_agent else None,
        unreadable={path for request in requests for path in request.unreadable},
    )


def member_or_me(context: TaskContext, node: NodeId) -> Member | None:
    """Find a machine, which for a terminal or a cluster can be this one."""
    return context.directory.me if node == context.me else context.directory.member(node)


def list_fleet(context: TaskContext, repository: Repository) -> list[Member]:
    """List the machines that may get work whose machine is chosen later, such as a job."""
    excluded = excluded_machines(context, repository)
    others = [member for member in context.directory.members() if member.is_in_fleet and member.node not in excluded]
    return [context.directory.me, *(member for member in others if {"member", "worker"} & member.roles)]


def _is_secret_in_agreed_folder(answer: CloneAnswer, path: str) -> bool:
    """Check for a key in an approved ignored folder; the folder's approval does not cover the key."""
    return not path.startswith("../") and has_secret_name(path) and not set(answer.paths).isdisjoint(parents(path))


def _picked(given: Answer, offered: Iterable[str]) -> set[str]:
    """Return the paths that an answer sends."""
    if given.choice == CHOOSE:
        return set(offered).intersection(given.paths)
    return set(offered) if given.choice == YES else set()
