"""Asks the questions that a clone has once, and stores their answers."""

from __future__ import annotations

import os
import shlex
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path, PurePath
from typing import NoReturn

import trio
from trio.to_thread import run_sync

from mesh.base.errors import MeshError, Refused, Usage
from mesh.base.names import NodeId, base32
from mesh.base.ports import Member
from mesh.base.printable import counted, escaped_exactly, size
from node.base.config.sandbox_paths import is_below
from node.base.git.repository import Repository
from node.base.messages.access import REACHED_PORTS_MAX
from node.base.messages.auto_setup import AUTO_SETUP
from node.base.messages.tasks import KIND_RUN, SETUP_PATH, AskCapacity
from node.base.operations.questions import CHOOSE, NO, YES, Question
from node.base.system.files import read_plain
from node.inbox.sources.questions import Proposal
from node.tasks.environment.detect import upwards
from node.tasks.environment.services import SERVICE_FILES, service_ports_untrusted
from node.tasks.requester.capacity import request_capacity
from node.tasks.requester.files.clone_answer import (
    CloneAnswer,
    asked_id,
    edit_answer,
    inbox_key,
    load_answer,
    on_declined,
)
from node.tasks.requester.files.clone_options import agreed_paths, options_skip_reason
from node.tasks.requester.files.extra_files import checked_names, git_for, is_plain_folder
from node.tasks.requester.files.extra_listing import Listing, list_unrecorded
from node.tasks.requester.files.file_rule import Kind, may_receive_ignored, should_send, waits_with_declined_option
from node.tasks.requester.files.folder_notes import record_new_sent_paths
from node.tasks.requester.files.folder_search import can_be_sent, folder_for, search_folder, search_readable
from node.tasks.requester.files.ignored_here import artifact_test, list_ignored, settings_first
from node.tasks.requester.files.path_dependencies import find_dependencies
from node.tasks.requester.files.recipients import excluded_machines
from node.tasks.requester.files.sent_list import fold_paths
from node.tasks.requester.files.whole_folder import FOLDER_BYTES_MAX, Part
from node.tasks.requester.files.withheld_copies import SECRET
from node.tasks.requester.request import RunRequest, Use, folder_in
from node.tasks.state.context import TaskContext
from node.tasks.state.task import REQUESTED

OFFERS_MAX = 12
"""Secrets or local packages that one question offers; others are named, and need ``--with``."""
AGREED_MAX = 24
"""Paths of a clone beyond which none is offered, which leaves room for those of ``--with``."""
ASKED_MAX = 2_000
"""Ignored paths of a clone whose question is remembered; beyond that, new ones are only named."""
SANDBOX_QUERY_TIMEOUT_S = 3.0
"""Time for a worker to tell whether it has a sandbox; without an answer, the question says nothing about one."""
_SETTINGS_BYTES_MAX = 256 << 10
_FROM_NOW_ON = "Do that from now on?"
_FOR_AGENTS = (
    "Commands that your agents run on your own machines can get the private files and packages that yours get: {}, "
    "and those that you agree to later. The model sees what they print. A file that agents may not read stays here."
)
_MESSAGE_BY_KIND = {
    "dependency": "The project needs {}, which git does not send",
    "secret": "Git ignores {}, which may hold secrets or private data that tasks could read",
}


def as_me_question() -> Question:
    """Return the question that follows a failure which only ``--as-me`` fixes."""
    return Question(
        "Commands of this clone can run as ssh would (--as-me): with your home and services there, and no sandbox",
        "Rerun this command that way, and run all that way from now on?",
        reason="as_me",
        is_lasting=True,
    )


@dataclass(frozen=True, slots=True)
class _FolderOffer:
    """The ignored files that the user is asked to approve, and the machines that would get them."""

    parts: list[Part]
    machines: list[Member]
    for_person: bool
    for_agents: bool

    def question(self, before: str = "") -> Question:
        """Build the question; ``before`` is the sentence of the clone's first question, if both are combined."""
        sizes = Counter[str]()
        for part in self.parts:
            sizes[part.root[: part.root.rfind("/") + 1]] += part.size_bytes
        largest = ", ".join([_format_path(path, total) for path, total in sizes.most_common(4) if path][:3])
        rows = fold_paths(path for part in self.parts for path in part.files)
        files = f"{counted(sum(row['files'] for row in rows), 'ignored file')} ({size(sizes.total())}B)"
        among = f", such as {largest}," if largest else ""
        who = "Commands that you, your scripts or your agents run"
        if not self.for_agents:
            who = "Commands that you or your scripts run"
        elif not self.for_person:
            who = "Commands that your agents run"
        names = ", ".join(member.unique_name for member in self.machines)
        return Question(
            f"{before}{who} on {names} can get the folder as it is, with its {files}{among} and later ones",
            _FROM_NOW_ON,
            reason=AUTO_SETUP if before else "ignored",
            hint="nobody has answered that yet; add --send-ignored for a yes, or --no-ignored to run without them",
            about=[before, who, names, *(row["path"] for row in rows)],
            default=YES,
            is_lasting=True,
            paths=rows,
            pick=None if before else "keep",
            third_choice=CHOOSE if before else "",
        )

    async def store(self, context: TaskContext, repository: Repository, *, is_agreed: bool) -> list[str]:
        """Store the answer; returns notes for the person."""
        async with edit_answer(context, repository) as answer:
            for machines, is_asked in ((answer.folder, self.for_person), (answer.agents_folder, self.for_agents)):
                if is_asked and is_agreed:
                    machines.agreed = sorted({*machines.agreed, *(base32(member.node) for member in self.machines)})
                elif is_asked:
                    machines.is_closed = True
            if not (is_agreed or self.for_person) and answer.agents_paths is None:
                answer.agents_paths = False
        if not is_agreed:
            return await on_declined(context, repository)
        await record_new_sent_paths(context.store, repository, self.parts)  # The question has counted them.
        return []


@dataclass(frozen=True, slots=True)
class CloneQuestions:
    """The questions about one request in a clone. Each method raises the next open one."""

    context: TaskContext
    request: RunRequest
    repository: Repository

    @property
    def _answer(self) -> CloneAnswer:
        return load_answer(self.context.store, self.repository)

    @property
    def _member(self) -> Member | None:
        return self.context.directory.member(self.request.node)

    async def before_snapshot(self) -> None:
        """Ask what decides on the options of the task, and with that on its snapshot."""
        context, request, answers = self.context, self.request, self.request.answers
        # A call with answers is a repeated one, and must not forget those that it has stored.
        if request.asks_again and answers.may_store and not answers.given:
            async with edit_answer(context, self.repository, reset=True):
                pass
        if as_me := answers.find(as_me_question()):
            async with edit_answer(context, self.repository) as answer:
                answer.as_me = as_me.choice == YES
        if self._unanswered_for_agents():
            await self._ask_in_inbox(await self._folder_offer(await self.search()))
        if not answers.may_offer:
            return
        if self._answer.install is None and request.setup and not request.auto_setup:
            await self._ask_about_install()
        if self._answer.install and self._answer.ports is None and self.may_offer_paths():
            await self._ask_about_project()
        may_get_auto = request.agent and not request.access.auto and not options_skip_reason(context, request)
        if may_get_auto and self._answer.auto is None:
            await self._ask_about_auto()

    async def search(self, ignored: Sequence[str] | None = None) -> list[Part]:
        """Search the ignored files that the task does not get by their names."""
        context, request, top = self.context, self.request, self.repository.top
        if ignored is None:
            ignored = await list_ignored(git_for(context, self.repository), context.own_git, top)
        agreed, _ = agreed_paths(context, request, self._answer, top)
        names = checked_names(context, top, request.cwd or top, (*request.with_paths, *agreed))
        if "." in names:
            return []
        if request.calling_agent:
            return await search_readable(context, self.repository, request, ignored, names)
        return await search_folder(context, self.repository, ignored, names, is_for_command=request.use is Use.COMMAND)

    async def ask_about_files(self, parts: list[Part]) -> None:
        """Ask whether to send the ignored files, and about new secrets."""
        if offer := await self._folder_offer(parts):
            await self._ask_about_folder(offer)
        if self.may_offer_paths():
            await self._ask_about_secrets(parts)

    async def ask_about_held_builds(self, parts: list[Part]) -> bool:
        """Ask whether to send builds that contain data of a withheld file; True if the user approves."""
        answers, given = self.request.answers, self._answer.builds_with_values
        is_wanted = should_send(self._answer, "", Kind.IGNORED, self.request.use, self._member) is not False
        held = [part for part in parts if part.marks and given.keys().isdisjoint(mark.hex() for mark in part.marks)]
        if not (held and is_wanted and self.request.use is Use.COMMAND and answers.may_offer):
            return False
        held = held[:OFFERS_MAX]
        marks = sorted(mark.hex() for part in held for mark in part.marks)
        named = ", ".join(f"{escaped_exactly(part.root)} ({part.cause})" for part in held)
        question = Question(
            f"Tests may need a build that was not sent, since it may contain data from a withheld file: {named}",
            "Send it with your commands from now on? No agent gets it.",
            reason="held_builds",
            hint="add --with PATH",
            about=marks,
            is_lasting=True,
        )
        is_agreed = answers.require(question).choice == YES
        async with edit_answer(self.context, self.repository) as answer:
            answer.builds_with_values |= dict.fromkeys(marks, is_agreed)
        if not is_agreed:
            await answers.tell(await on_declined(self.context, self.repository))
        return is_agreed

    async def _ask_about_install(self) -> None:
        context, request = self.context, self.request
        what = "use the tools" if (self.repository.top / SETUP_PATH).exists() else "install its dependencies"
        name = self._member.name if self._member else "that machine"
        sentence = f"Tasks of this clone can {what} on {name}, and keep their build output there for the next run"
        if await _lacks_sandbox(context, request.node):
            sentence = f"There is no sandbox on {name}, so tasks have your whole account there. {sentence}"
        choice = CHOOSE
        is_open = should_send(self._answer, "", Kind.IGNORED, request.use, self._member) is None
        if is_open and request.ignored is None and request.use is Use.COMMAND:
            if offer := await self._folder_offer(await self.search()):
                choice = request.answers.require(offer.question(f"{sentence}. ")).choice
            if offer and choice != CHOOSE:
                await self.request.answers.tell(await offer.store(context, self.repository, is_agreed=choice == YES))
        if choice == CHOOSE:
            question = Question(
                sentence,
                _FROM_NOW_ON,
                reason=AUTO_SETUP,
                hint="add --auto-setup or --no-setup",
                about=[sentence],
                default=YES,
                is_lasting=True,
            )
            choice = request.answers.require(question).choice
        async with edit_answer(context, self.repository) as answer:
            answer.install = answer.keep_dirty = choice == YES
        if choice == NO:
            await self.request.answers.tell(["to be asked again, add --ask-setup"])

    async def _ask_about_project(self) -> None:
        """Ask about ignored files, local packages, secrets and ports, once automatic setup is approved."""
        top, parts = self.repository.top, await self.search()
        if offer := await self._folder_offer(parts):
            await self._ask_about_folder(offer)
        dependencies = await find_dependencies(self.context.own_git, top)
        sizes = {path: dependencies[path] for path in self._unanswered(dependencies)}
        await self._ask_about_paths("dependency", sizes, ())
        await self._ask_about_secrets(parts)
        ports = await run_sync(_find_ports, top, self.request.cwd or top, [*secrets_in(parts), *self._answer.paths])
        if ports:
            named = ", ".join(map(str, ports))
            question = Question(
                f"The project uses {'port' if len(ports) == 1 else 'ports'} {named}",
                f"Let tasks reach {_it_or_them(ports)} on your own machines from now on?",
                reason="ports",
                about=ports,
                is_lasting=True,
            )
            if self.request.answers.require(question).choice == NO:
                ports = []
        async with edit_answer(self.context, self.repository) as answer:
            answer.ports = ports
        await self._end_waiting(answer)

    async def _ask_about_auto(self) -> None:
        limits = "By default the agent asks before commands, or they can reach only package registries"
        if await _lacks_sandbox(self.context, self.request.node):
            limits = "That machine has no sandbox, so commands can have your whole account there"
        prompt = (
            "Let this clone's agents run commands, hooks and MCP servers without prompts and with the internet from "
            "now on, on machines that have a sandbox (--auto)? Your rules still hold."
        )
        question = Question(limits, prompt, reason="auto", hint="add --auto", about=[limits], is_lasting=True)
        choice = self.request.answers.require(question).choice
        async with edit_answer(self.context, self.repository) as answer:
            answer.auto = choice == YES
        await self._end_waiting(answer)

    async def _end_waiting(self, answer: CloneAnswer) -> None:
        """Refuse the waiting tasks that use an option which was just declined."""
        live = self.context.store.live(REQUESTED)
        own = [task for task in live if task.spec.repository == self.repository.repository_id]
        if any(waits_with_declined_option(answer, task) for task in own):
            await self.request.answers.tell(await on_declined(self.context, self.repository))

    async def _folder_offer(self, parts: list[Part]) -> _FolderOffer | None:
        """Return the offer of ignored files, if it is undecided for this command and there is something to send."""
        answer, request = self._answer, self.request

        def is_open(use: Use, member: Member | None) -> bool:
            return should_send(answer, "", Kind.IGNORED, use, member) is None

        if request.agent is not None or request.use is Use.OTHER or is_plain_folder(self.context, self.repository):
            return None
        for_person = is_open(Use.COMMAND, self._member)
        for_agents = is_open(Use.AGENTS_COMMAND, self._member)
        if not (is_open(request.use, self._member) or (for_agents and request.answers.may_offer)):
            return None
        sendable = (await folder_for(self.context, request.node, parts)).parts
        use = Use.COMMAND if for_person else Use.AGENTS_COMMAND
        machines = [member for member in self.context.directory.members() if is_open(use, member)]
        # A machine that the answer lists may receive the clone's work, and Enter must not give that.
        excluded = excluded_machines(self.context, self.repository)
        machines = [member for member in machines if member.node not in excluded]
        if not for_person:
            machines = [member for member in machines if not is_open(Use.COMMAND, member)]
        # Or a script that fetches its own output would stop at its second run.
        is_output = artifact_test({}, request.artifacts, folder_in(self.repository.top, request.cwd or Path()))
        if all(is_output(path) for part in sendable for path in part.files):
            return None
        return _FolderOffer(sendable, machines, for_person, for_agents)

    async def _ask_about_folder(self, offer: _FolderOffer) -> None:
        context, request = self.context, self.request
        if request.calling_agent:
            await self._ask_in_inbox(offer)
        if request.ignored:
            # The flag shows nobody the question, so it gives no more than this command needs.
            if offer.for_person and self._member and request.answers.may_store:
                only = _FolderOffer([], [self._member], for_person=True, for_agents=False)
                await only.store(context, self.repository, is_agreed=True)
            return
        question = offer.question()
        answer = request.answers.require(question)
        if answer.choice == CHOOSE:
            try:
                await self.request.answers.tell(await keep_paths(context, self.repository, answer.paths))
            except Usage as mistake:
                await self.request.answers.tell([mistake.message_and_hint])
                raise question from None
        await self.request.answers.tell(await offer.store(context, self.repository, is_agreed=answer.choice != NO))

    def _unanswered_for_agents(self) -> list[str]:
        """List the agreed paths that an agent's command would get, if nobody has answered about agents."""
        request, answer, top = self.request, self._answer, self.repository.top
        if request.use is not Use.AGENTS_COMMAND or answer.agents_paths is not None:
            return []
        paths, _ = agreed_paths(self.context, request, replace(answer, agents_paths=True), top)
        return [os.path.relpath(path, top) for path in paths]

    async def _ask_in_inbox(self, offer: _FolderOffer | None) -> NoReturn:
        """Stop an agent's command, and leave one question for its user, about the folder and the agreed paths."""
        context, repository, paths = self.context, self.repository, self._unanswered_for_agents()
        sentences = [f"An agent's command in {escaped_exactly(str(repository.top))} has stopped."]
        if offer:
            sentences.append(f"{offer.question().message}.")
        if paths:
            sentences.append(_FOR_AGENTS.format(", ".join(escaped_exactly(shlex.quote(path)) for path in paths)))
        command = "hivemesh task files --agents yes"
        if offer and offer.for_person:
            command += " --ignored yes"

        async def settle(is_agreed: bool) -> str:
            if paths:
                async with edit_answer(context, repository) as answer:
                    answer.agents_paths = is_agreed
            return "; ".join(await offer.store(context, repository, is_agreed=is_agreed)) if offer else ""

        async def store_nothing() -> str:
            return "the agent's next command asks again"

        text = " ".join([*sentences, _FROM_NOW_ON])
        what = "send private files with agents' commands?" if paths else "send ignored files with commands?"
        if context.questions is not None:
            key = inbox_key(repository)
            proposal = Proposal(
                key, what, text, settle, repository.project, published=False, settle_limited=store_nothing
            )
            await context.questions.ask_person(proposal)
            if self.request.calling_agent is not None:
                context.callers.stopped(key, self.request.calling_agent)
        raise Refused(
            "the command may need ignored files, and your user has not yet said whether it gets them",
            reason="ignored",
            hint=f"ask them to answer in hivemesh inbox, or to type `{command}` in this clone, and then try again; "
            "hivemesh run --no-ignored runs without",
        )

    def may_offer_paths(self) -> bool:
        """Check whether the person is asked about secrets and local packages."""
        may_get = self.request.use in (Use.COMMAND, Use.DELEGATE) and may_receive_ignored(self._member)
        return may_get and self.request.answers.may_offer

    def _unanswered(self, paths: Collection[str]) -> list[str]:
        answer = self._answer
        if len(answer.asked) >= ASKED_MAX:
            return []
        use = self.request.use
        return [path for path in paths if should_send(answer, path, Kind.PRIVATE, use, self._member) is None]

    async def _ask_about_secrets(self, parts: list[Part]) -> None:
        secrets, sizes = self._unanswered(secrets_in(parts)), {}
        for path in secrets[:OFFERS_MAX]:
            with suppress(MeshError, OSError):
                listing = Listing(self.repository.top)
                await listing.add(self.context.own_git, path)
                if listing.size_bytes <= FOLDER_BYTES_MAX:
                    sizes[path] = listing.size_bytes
        await self._ask_about_paths("secret", sizes, secrets[:ASKED_MAX])

    async def _ask_about_paths(self, kind: str, sizes: Mapping[str, int], others: Collection[str]) -> None:
        """Offer some paths, as far as the answer has room. After it, the ``others`` are not offered either."""
        room = max(0, min(OFFERS_MAX, AGREED_MAX - len(self._answer.paths)))
        paths = [path for path in sizes if can_be_sent(self.context, self.repository.top, path)][:room]
        if not paths:
            return
        # An earlier yes may not have named agents, and this one must not widen it.
        for_agents = self._answer.agents_paths
        if for_agents is None:
            for_agents = not self._answer.paths
        whom = "your agents and their commands" if for_agents else "agents that you delegate to"
        question = Question(
            _MESSAGE_BY_KIND[kind].format(", ".join(_format_path(path, sizes[path]) for path in paths)),
            f"Send {_it_or_them(paths)} to your own machines, also for {whom}, from now on?",
            reason=kind,
            hint="add --with PATH",
            about=[whom, *paths],
            is_lasting=True,
            paths=[{"path": path, "files": 1} for path in paths],
            pick="send" if len(paths) > 1 else None,
        )
        given = self.request.answers.require(question)
        agreed = [path for path in paths if given.choice == YES or (given.choice == CHOOSE and path in given.paths)]
        async with edit_answer(self.context, self.repository) as answer:
            if agreed and for_agents and not answer.paths and answer.agents_paths is None:
                answer.agents_paths = True
            answer.paths = list(dict.fromkeys([*answer.paths, *agreed]))
            answer.asked = sorted({*answer.asked, *map(asked_id, (*paths, *others))})
        if self._were_sent({*paths, *others}.difference(agreed)):
            await self.request.answers.tell(await on_declined(self.context, self.repository))

    def _were_sent(self, paths: Collection[str]) -> bool:
        """Check whether an earlier task got one of some paths; if not, there are no copies to delete."""
        if paths and self.request.asks_again:  # That task may be forgotten by now.
            return True
        specs = [task.spec for task in self.context.store.of_project(self.repository.project)]
        extras = [spec.extra_files for spec in specs if spec.repository == self.repository.repository_id]
        names = {name for extra in extras if extra for name in extra.lasting_names}
        return any(is_below(path, name) or is_below(name, path) for name in names for path in paths)


async def keep_paths(context: TaskContext, repository: Repository, typed: Sequence[str]) -> list[str]:
    """Withhold some paths from now on; returns notes for the user.

    Raises:
        Usage: One is missing. The others are kept all the same.
    """
    paths = [str(PurePath(path)) for path in typed]
    wrong = [path for path in paths if not _is_inside(repository.top, path)]
    kept = set(paths).difference(wrong)
    # A no to a folder leaves its tracked files alone, but for those that are decrypted or hidden from git.
    for folder in sorted(kept):
        place = repository.top / folder
        if place.is_dir() and place.resolve() == place:  # A sibling, or a link's target, may be in no repository.
            unrecorded = await list_unrecorded(git_for(context, repository), place)
            kept.update(f"{folder}/{path}" for path in unrecorded)
    notes = []
    if kept:
        async with edit_answer(context, repository) as answer:
            answer.kept = sorted(kept.union(answer.kept))
        notes = await on_declined(context, repository, kept)
    if wrong:
        raise Usage(
            f"{escaped_exactly(wrong[0])} is no file or folder in or beside this work tree", hint="; ".join(notes)
        )
    return notes


def secrets_in(parts: Sequence[Part]) -> list[str]:
    """List the private files and folders, the most likely settings first."""
    paths = (path.removesuffix("/") for part in parts for path, why in part.left_out.items() if why == SECRET)
    return sorted(paths, key=settings_first)


def _is_inside(top: Path, path: str) -> bool:
    return {"", ".", ".."}.isdisjoint(path.removeprefix("../").split("/")) and os.path.lexists(top / path)


def _format_path(path: str, size_bytes: int) -> str:
    return f"{escaped_exactly(shlex.quote(path))} ({size(size_bytes)}B)"


def _it_or_them(things: Collection[object]) -> str:
    return "it" if len(things) == 1 else "them"


async def _lacks_sandbox(context: TaskContext, worker: NodeId) -> bool:
    """Ask a machine whether it would run a command without a sandbox. Another person's never does."""
    with trio.move_on_after(SANDBOX_QUERY_TIMEOUT_S), suppress(MeshError):
        capacity = await request_capacity(context, worker, AskCapacity(KIND_RUN, None, 1, ""))
        return bool(capacity.platform) and not capacity.has_sandbox
    return False


def _find_ports(top: Path, cwd: Path, secrets: Sequence[str]) -> list[int]:
    folders = {"", *(os.path.dirname(path) for path in secrets[:AGREED_MAX] if not path.startswith("../"))}
    if cwd.resolve().is_relative_to(top):
        folders.update(upwards(os.path.relpath(cwd.resolve(), top)))
    files = {top / folder / name for folder in folders for name in SERVICE_FILES}
    contents = {file: read_plain(file, _SETTINGS_BYTES_MAX, follow=True) or b"" for file in files}
    own = {file: content for file, content in contents.items() if file.suffix not in (".example", ".yml", ".yaml")}
    ports: set[int] = set()
    for file, content in contents.items():
        ports |= service_ports_untrusted(content, () if file in own else own.values())
    return sorted(ports)[:REACHED_PORTS_MAX]
