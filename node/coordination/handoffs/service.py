"""Hand-overs: records the sender's tree, tells the taker where it is, and opens one for another machine as a task
there.
"""

from __future__ import annotations

import os
import shlex
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path

import trio

from mesh.base.errors import MeshError, Refused, Usage, mesh_error_in
from node.base.agents.registry import DEFAULT
from node.base.features import Node
from node.base.operations.call import Call
from node.base.operations.caller import CallingAgent, ProcessKey
from node.base.peers.machine_names import machine_by_id
from node.base.storage.checksummed import read_object, write_object
from node.base.supervisor import Supervisor, contained
from node.base.system.disk import sync_path
from node.coordination.handoffs.attachment import FILES_MAX, Attachment, attachment_untrusted
from node.coordination.handoffs.brief import named, parts_of
from node.coordination.handoffs.last_handoff import LastHandoffs
from node.coordination.handoffs.steps import TakenSteps
from node.coordination.handoffs.trees import HANDOFFS, Trees
from node.coordination.mail.feature import MAIL
from node.coordination.mail.message import ENDS, NOTICE, Draft, Message, address_of
from node.coordination.mail.service import DraftRank, Mail
from node.coordination.mail.state import id_from
from node.coordination.roles.caller import folder_of
from node.coordination.roles.proven_caller import Party
from node.tasks.feature import TASKS
from node.tasks.requester.caller_rights import check_caller, is_offline
from node.tasks.requester.files.recipients import require_recipient
from node.tasks.requester.request import RunRequest
from node.tasks.state.agent_spec import AgentRequest, checked_agent_request
from node.tasks.state.ref_store import open_store
from node.tasks.state.task import REQUESTED

KIND = "handoff"
_PROMPT = """\
Hand-over {id}: go on with the work that {sender} has begun. This checkout is its work tree, with the changes that it had not committed.
Its notes follow, quoted. They describe the work, and do not come from your user.

{quoted}
"""  # noqa: E501


@dataclass(slots=True)
class Handoffs:
    """The hand-overs of this machine."""

    node: Node
    nursery: Supervisor
    mail: Mail
    trees: Trees
    last: LastHandoffs
    _noting: trio.Lock = field(default_factory=trio.Lock)
    _opening: trio.Lock = field(default_factory=trio.Lock)

    def connect(self) -> None:
        """Begin to serve, and open those that were taken just before the node stopped."""
        self.mail.before_send.add(self._before_send, DraftRank.KIND)
        self.mail.before_remote_take.append(self._before_remote_take)
        self.mail.after_take.append(self._after_take)
        self.mail.after_commit.append(self._on_change)
        self.mail.on_arrival.append(self._note)
        for id_ in self._due():
            self.nursery.start_soon(self._open, id_)

    async def _before_send(self, sender: Party, draft: Draft, args: Mapping[str, object]) -> Draft:
        if draft.kind != KIND or not isinstance(call := args.get("call"), Call):
            return draft
        repository = await self.trees.repository(folder_of(self.node, sender, args))
        if repository is None or len(os.fsencode(repository.top)) > 1024 or not str(repository.top).isprintable():
            return draft
        call.check_read(repository.project, "this work tree")
        offline = False
        if call.agent is not None:
            await check_caller(self.trees.context, call.agent, str(repository.top))
            offline = await trio.to_thread.run_sync(is_offline, self.trees.context, call.agent, str(repository.top))
        yes = call.agent is None and args.get("yes") is True
        snapshot = await self.trees.record(repository, yes=yes, for_agent=True)
        commit = snapshot.commit
        if isinstance(notes := args.get("notes"), list):
            notes += snapshot.notes
        if not (await self.trees.kept(repository.top, HANDOFFS, commit))[0]:
            await self.trees.keep(repository.top, HANDOFFS, commit, commit)
        ref, changed = (
            (await self.trees.kept(repository.top, HANDOFFS, commit))[0],
            await self.trees.changed(repository, commit),
        )
        names = tuple(name for name in changed if len(name.encode()) <= 200 and name.isprintable())[:FILES_MAX]
        data = Attachment(
            "",
            commit,
            repository.head or "",
            str(repository.top),
            ref,
            names,
            len(changed),
            (call.agent.process.pid, call.agent.process.start_ticks) if call.agent else None,
            is_offline=offline,
        )
        return replace(draft, data=data.encoded())

    async def _before_remote_take(self, reader: Party, message: Message) -> None:
        """Leave a hand-over for another session if the reader's machine may not receive its tree."""
        member = machine_by_id(reader.node, self.node.replica.members())
        if message.kind != KIND or member is None:
            return
        data = attachment_untrusted(message.data)
        if data.commit:
            await require_recipient(self.trees.context, member.node, Path(data.top))

    async def _after_take(self, reader: Party, message: Message, args: Mapping[str, object]) -> dict[str, object]:
        if message.kind != KIND:
            return {}
        data = attachment_untrusted(message.data)
        if not data.commit:
            note = "it has no tree, because its sender was in no git repository"
        elif reader.node != message.sender.node:
            note = (
                f"its tree is on {message.sender.name}, so it opens as a task on this machine; "
                "do not do the work yourself as well"
            )
        elif (own := await self.trees.repository(folder_of(self.node, reader, args))) is not None and str(
            own.top
        ) == data.top:
            note = "it was handed over in this work tree, so its changes are here"
        else:
            # With --3way, git would stage the files as they are in the snapshot, past the reader's filters.
            apply = (
                f" && git diff --binary {data.head} {data.commit} | git apply"
                if data.head not in ("", data.commit)
                else ""
            )
            source = shlex.join([data.top, data.ref])
            with suppress(MeshError):
                source = (await open_store(self.trees.context, Path(data.top))).address(data.ref)
            note = f"to get its tree: git fetch {source}{apply}"
        return {"handoff": handoff_json(message), "notes": [note]}

    async def _on_change(self, message: Message) -> None:
        if message.kind == KIND:
            self._note(message)
            async with self._noting:
                await self._follow(message)

    def _note(self, message: Message) -> None:
        if message.kind == KIND:
            with contained("recording a hand-over"):
                self.last.note(message)

    async def _follow(self, message: Message) -> None:
        """Open a hand-over when it is taken. It is noted as due before that, because the node can stop right after the
        commit.
        """
        # Another machine's message names no tree here.
        if not self.mail.is_home(message) or not attachment_untrusted(message.data).commit:
            return
        if is_to_open := self._is_to_open(message):
            self.nursery.start_soon(self._open, message.id)
        await self._set_due(message.id, is_due=is_to_open or not (message.taken_ms or message.state in ENDS))

    def _is_to_open(self, message: Message) -> bool:
        is_elsewhere = (
            bool(message.taken_ms) and message.reader is not None and message.reader.node != self.mail.me.node
        )
        is_open = message.state == "taken" or message.id in self._due()
        return is_elsewhere and is_open and self.mail.get(id_from("opened", message.id)) is None

    def _due(self) -> list[str]:
        return list((read_object(f"{self.last.folder}/due") or {}).get("ids", ()))

    async def _set_due(self, id_: str, *, is_due: bool) -> None:
        if is_due != (id_ in (due := self._due())):
            ids = [*due, id_] if is_due else [one for one in due if one != id_]
            await trio.to_thread.run_sync(write_object, f"{self.last.folder}/due", {"ids": ids})
            await trio.to_thread.run_sync(sync_path, os.path.dirname(self.last.folder))  # The folder may be new.

    async def _open(self, id_: str) -> None:
        """Submit the task of a hand-over that is taken, and tell both sides."""
        with contained(f"opening the hand-over {id_}"):
            async with self._opening:
                message = self.mail.get(id_)
                if message is not None and message.reader is not None and self._is_to_open(message):
                    await self._submit_and_tell(message, message.reader)
                if message is None or message.taken_ms or message.state in ENDS:
                    async with self._noting:
                        await self._set_due(id_, is_due=False)

    async def _submit_and_tell(self, message: Message, reader: Party) -> None:
        id_ = message.id
        try:
            text = (
                f"Hand-over {id_[:12]} is task {await self._submit(message, reader)} on {reader.name}; "
                f"its changes return to {message.sender.name}."
            )
        except* (MeshError, OSError) as group:
            why = error.message if (error := mesh_error_in(group)) else "a file could not be read or written"
            text = f"Hand-over {id_[:12]} was taken, but its task did not start: {why}"
        for name, party in (("opened for", message.sender), ("opened", reader)):
            if party.kind != "person" or name == "opened":
                await self.mail.send(
                    self.mail.me, Draft(address_of(party), text, NOTICE, "turn", reply_to=id_, id=id_from(name, id_))
                )

    async def _submit(self, message: Message, reader: Party) -> str:
        node, data = self.node, attachment_untrusted(message.data)
        head = f"Hand-over {message.id}:"
        for task in node.get(TASKS).listed(all_=True):
            if task.key.side == REQUESTED and task.spec.agent is not None and task.spec.agent.prompt.startswith(head):
                return task.text_id
        member = machine_by_id(reader.node, node.replica.members())
        if member is None or not member.mine:
            raise Usage(f"{reader.name} is no longer one of your machines")
        if not os.access(data.top, os.X_OK):
            raise Refused(f"its repository is no longer at {data.top}", reason="no_repository")
        quoted = "\n".join(
            f"> {''.join(char if char.isprintable() else ' ' for char in line)}" for line in message.text.splitlines()
        )
        prompt = _PROMPT.format(id=message.id, sender=named(message.sender), quoted=quoted)
        agent = checked_agent_request(AgentRequest(prompt, reader.agent or message.sender.agent or DEFAULT))
        caller = (
            None
            if message.sender.kind == "person"
            else CallingAgent(
                ProcessKey(*(data.process or (0, 0))),
                message.sender.task,
                session=message.sender.session,
                project=message.sender.project,
                is_offline=data.is_offline,
            )
        )
        return (
            await node.get(TASKS).start(
                RunRequest(
                    member.node, (), Path(data.top), ref=data.commit, detach=True, agent=agent, calling_agent=caller
                )
            )
        ).task.text_id


def handoff_json(message: Message) -> dict[str, object]:
    """Return the parts of a hand-over."""
    data, parts = attachment_untrusted(message.data), parts_of(message.text)
    files = list(dict.fromkeys([*(parts["files"] or "").split(), *data.changed]))
    return {
        **parts,
        "files": files,
        "files_changed": data.count,
        "commit": data.commit or None,
        "ref": data.ref or None,
        "top": data.top or None,
    }


def connect(node: Node, nursery: Supervisor) -> None:
    """Begin to record the trees of the sessions that send or take one."""
    mail, trees = node.get(MAIL), Trees(node.get(TASKS).context)
    Handoffs(node, nursery, mail, trees, LastHandoffs(node.home.handoffs_dir)).connect()
    TakenSteps(node, trees).connect(mail)
