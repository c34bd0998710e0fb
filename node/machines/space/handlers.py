"""The operations of ``self disk``, and both ends of its channel."""

from __future__ import annotations

import os
from collections import Counter
from dataclasses import replace

from trio.to_thread import run_sync

from mesh.base.clock import rfc3339
from mesh.base.errors import PeerFault, Refused, Usage
from mesh.base.names import base32
from mesh.base.ports import CHANNEL_MESSAGE_BYTES_MAX, Incoming, Member
from node.base import replies
from node.base.features import Node
from node.base.messages.space import (
    CHOSEN_MAX,
    PATH_BYTES_MAX,
    ROWS_MAX,
    SPACE_MESSAGES,
    TEXT_BYTES_MAX,
    AskDeleted,
    AskSpace,
    DeletedRow,
    DeleteFile,
    FreeSpace,
    SpaceEnd,
    StoredRow,
)
from node.base.operations.call import Call
from node.base.peers.asking import ask_all, open_request
from node.base.peers.channels import Conversation
from node.base.peers.machine_names import find_machine
from node.base.peers.purposes import PURPOSE_SPACE
from node.base.peers.rights import SPEAK, RightSettings, may, must_ask_text
from node.base.projects.identity import identify
from node.base.projects.work_tree import resolved
from node.base.storage.disk_budget import REMOVALS, total_bytes
from node.base.supervisor import Supervisor
from node.machines.space.local import FREED_KINDS, ID_CHARS_MIN, LocalSpace, Report, Request, deletes
from node.tasks.feature import TASKS
from node.tasks.space.limits import LIMIT_KEYS
from node.tasks.space.notices import receive_notice
from node.undo.repository import tree_around

LIST_S = 45.0
"""Time for another machine's answer, for which it may have to measure much."""
DELETE_S = 540.0


class SpaceHandlers:
    """Answers ``self disk``, and the same requests of the owner's other machines."""

    def __init__(self, node: Node, nursery: Supervisor) -> None:
        self._node = node
        self._local = LocalSpace(node)

    async def show(self, call: Call) -> object:
        """List what the machines store. An agent gets the sums of each kind, since it may read only one project."""
        reports, unheard = await self._ask_machines(call, AskSpace())
        if call.agent is not None:
            reports = [(member, replace(report, rows=_by_kind(report.rows))) for member, report in reports]
        return _as_json(reports, unheard)

    async def deleted(self, call: Call) -> object:
        """List the copies that the machines have deleted."""
        return _as_json(*await self._ask_machines(call, AskDeleted()))

    async def losses(self, call: Call) -> replies.Losses:
        """Count the only copies here that a new value of a setting would delete."""
        key = call.text("key")
        if key not in LIMIT_KEYS:
            raise Usage("that setting limits nothing that is stored")
        losses = await self._node.get(TASKS).space.losses_by(key, call.integer("value", low=0, high=1 << 62))
        return {"count": len(losses), "bytes": total_bytes(losses)}

    async def serve_notice(self, incoming: Incoming) -> None:
        """Take a worker's notice of deleted output."""
        tasks = self._node.get(TASKS)
        await receive_notice(tasks.context, incoming)
        await tasks.space.read_deleted()

    async def free(self, call: Call) -> object:
        """List what some kinds and ids stand for on one machine; with that list's ``before_ms``, delete it."""
        chosen = call.texts("chosen", count_max=CHOSEN_MAX)
        ids = [word for word in chosen if word not in FREED_KINDS]
        for word in ids:
            if not ID_CHARS_MIN <= len(word) <= 26 or not set(word) <= set("abcdefghijklmnopqrstuvwxyz234567"):
                raise _unknown(word)
        project = call.optional_text("project", bytes_max=TEXT_BYTES_MAX) or ""
        request = FreeSpace(tuple(chosen), project, call.optional_integer("before_ms", low=0, high=1 << 47) or 0)
        member = self._named(call) or self._node.replica.me
        report = await self._ask(call, member, request)
        if report.end.refusal:
            raise Refused(report.end.refusal, reason="policy")
        if ids and not report.rows and not deletes(request):
            raise _unknown(ids[0])
        return _as_json([(member, report)], [])

    async def delete_file(self, call: Call) -> object:
        """List the copies of a file on the machines; with ``confirmed``, delete them."""
        path = _file_of(call)
        tree = tree_around(os.path.dirname(path))
        project = tree.project() or os.path.basename(tree.top)
        name = os.fsencode(path.removeprefix(tree.top.rstrip("/") + "/"))
        identity = await run_sync(identify, tree)
        request = DeleteFile(project.encode(errors="replace").decode(), name, call.flag("confirmed"), identity)
        return _as_json(*await self._ask_machines(call, request)) | {"project": project, "file": os.fsdecode(name)}

    def _named(self, call: Call) -> Member | None:
        replica, text = self._node.replica, call.optional_text("machine")
        member = find_machine(text, [replica.me, *replica.members()]) if text else None
        if member is not None and not member.mine:
            raise Refused(f"{member.label} is another person's machine", reason="other_person")
        return member

    async def _ask_machines(self, call: Call, request: Request) -> tuple[list[tuple[Member, Report]], list[object]]:
        """Ask the named machine, or all of the owner's; returns the answers, and the JSON of the missing machines."""
        replica = self._node.replica
        if member := self._named(call):
            return [(member, await self._ask(call, member, request))], []
        own = await self._ask(call, replica.me, request)
        others = [member for member in replica.members() if member.is_in_fleet]
        answers = await ask_all(others, lambda member: self._ask(call, member, request))
        unheard = [{"name": lack.member.name, "why": lack.sentence(lack.member.label)} for lack in answers.missing]
        return [(replica.me, own), *answers.got], list(unheard)

    async def _ask(self, call: Call, member: Member, request: Request) -> Report:
        if member.node == self._node.replica.me.node:
            path = _file_of(call) if isinstance(request, DeleteFile) else ""
            return await self._local.answer(request, path=path, cwd=call.optional_text("cwd", bytes_max=4_096) or "")
        return await self._ask_other(member, request)

    async def _ask_other(self, member: Member, request: Request) -> Report:
        rows: list[StoredRow] = []
        deleted: list[DeletedRow] = []
        async with open_request(
            self._node.channels,
            member,
            PURPOSE_SPACE,
            SPACE_MESSAGES,
            request,
            wait_s=DELETE_S if deletes(request) else LIST_S,
        ) as conversation:
            for _ in range(ROWS_MAX + 1):
                message = await conversation.receive()
                if isinstance(message, SpaceEnd):
                    return Report(message, rows, deleted)
                if isinstance(message, StoredRow):
                    rows.append(message)
                elif isinstance(message, DeletedRow):
                    deleted.append(message)
        raise PeerFault(f"the answer of {member.label} has too many rows")

    async def serve(self, incoming: Incoming) -> None:
        """Answer another of the owner's machines. One that may not delete here gets the list, with the refusal."""
        request = SPACE_MESSAGES.decode_untrusted(incoming.request, bytes_max=CHANNEL_MESSAGE_BYTES_MAX)
        if not isinstance(request, Request):
            raise PeerFault("the request is invalid")
        sender = self._node.replica.member(incoming.channel.peer)
        refusal = self._why_not(sender)
        if refusal and isinstance(request, FreeSpace):
            request = replace(request, before_ms=0)
        elif refusal and isinstance(request, DeleteFile):
            request = replace(request, is_confirmed=False)
        else:
            refusal = ""
        report = await self._local.answer(request)
        conversation = Conversation(incoming.channel, SPACE_MESSAGES)
        await conversation.send(*report.rows, *report.deleted, replace(report.end, refusal=refusal))

    def _why_not(self, sender: Member | None) -> str:
        """Say why a machine may not delete here; empty if it may, since it could open a shell and do so."""
        me = self._node.replica.me
        is_open = sender is not None and self._node.live.rights().for_machine(sender.node).terminals == "mine"
        answer = may(SPEAK, me, sender, RightSettings(terminals="mine"), shell_of=me.node)
        if not answer:
            return f"only a machine with the role member may delete what {me.name} stores"
        if sender is not None and ("terminals", sender.node) in self._node.live.must_ask():
            return must_ask_text(sender)
        if not is_open:
            return (
                f"{me.name} lets no other machine delete what it stores; type the command there, or allow it "
                "there: hivemesh machine trust --terminals mine"
            )
        return ""


def _unknown(word: str) -> Usage:
    hint = f"name an id from hivemesh undo --all, or one of: {', '.join(FREED_KINDS)}"
    if word in REMOVALS:
        return Usage(f"{word} are removed one by one", hint=REMOVALS[word][1].format("ID"))
    return Usage(f"{word[:40]!r} is neither a kind nor the id of something stored", hint=hint)


def _file_of(call: Call) -> str:
    """Return the absolute path of a call's file. A link as the last name stands for itself."""
    folder, name = os.path.split(os.path.normpath(call.text("path", bytes_max=PATH_BYTES_MAX)))
    if not name or not os.path.isabs(folder):
        raise Usage("--delete-file needs the path of a file")
    return os.path.join(resolved(folder), name)


def _by_kind(rows: list[StoredRow]) -> list[StoredRow]:
    counts, sizes, only_copies = Counter[str](), Counter[str](), Counter[str]()
    for row in rows:
        counts[row.kind] += row.count
        sizes[row.kind] += row.size_bytes
        only_copies[row.kind] += row.only_copies
    return [StoredRow(kind, "", counts[kind], size, only_copies[kind]) for kind, size in sizes.most_common()]


def _as_json(reports: list[tuple[Member, Report]], unheard: list[object]) -> dict[str, object]:
    machines = [
        {
            "node": base32(member.node),
            "name": member.name,
            "used_bytes": report.end.used_bytes,
            "budget_bytes": report.end.budget_bytes,
            "limit_bytes": report.end.limit_bytes,
            "free_bytes": report.end.free_bytes,
            "freed_bytes": report.end.freed_bytes,
            "listed_ms": report.end.now_ms,
            "refusal": report.end.refusal or None,
            "more": report.end.more,
            "stored": [
                {
                    "kind": row.kind,
                    "project": row.project or None,
                    "count": row.count,
                    "bytes": row.size_bytes,
                    "only_copies": row.only_copies,
                    "names": list(row.names),
                    "place": row.place or None,
                    "stays": row.stays or None,
                }
                for row in report.rows
            ],
            "deleted": [
                {
                    "id": row.id or None,
                    "at": rfc3339(row.at_ms),
                    "saved_at": rfc3339(row.saved_ms),
                    "reason": row.reason,
                    "kind": row.kind,
                    "project": row.project or None,
                    "what": row.what,
                    "files": list(row.files),
                    "files_count": row.files_count,
                    "bytes": row.size_bytes,
                }
                for row in report.deleted
            ],
        }
        for member, report in reports
    ]
    return {"machines": machines, "unheard": unheard}
