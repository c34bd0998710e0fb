"""The host of published indexes: takes the index and the grants of each project that a person here has accepted."""

from __future__ import annotations

import logging
import os
import shutil
from collections import defaultdict
from contextlib import closing, suppress
from dataclasses import replace
from pathlib import Path

import trio

from mesh.base.clock import read_clock
from mesh.base.codec import decode_untrusted
from mesh.base.crypto import Context, verify
from mesh.base.db import sync
from mesh.base.errors import Damaged, OurFault, Refused, Usage
from mesh.base.names import NodeId, project_name, typed_project
from mesh.base.ports import Incoming, Member
from mesh.base.printable import truncate
from mesh.base.readonly_db import WholeFile
from mesh.records.kinds import EXPULSION
from node.base import replies
from node.base.features import Node
from node.base.messages import publishing as wire
from node.base.operations.call import Call
from node.base.peers.channels import Conversation
from node.base.peers.machine_names import named_other
from node.base.peers.member_changes import MEMBER_CHANGED
from node.base.peers.serving import request_of
from node.base.supervisor import Supervisor
from node.base.system.free_space import free_bytes
from node.base.system.program import call_in_child
from node.machines.access.publishing import questions
from node.machines.mesh import MESH
from node.machines.query_server.feature import SERVER_SETUP
from node.machines.query_server.setup import ServerSetup
from query.access.messages import GrantCopies
from query.access.publications import Publication, taken
from query.access.token import on_day
from query.indexing.outsiders_copy import renew_copy
from query.indexing.project_files import ProjectFiles, write_json
from query.search.stale import Stamp
from query.server.address import is_served, read_address

SILENT_S = 30.0
"""Seconds to wait for the source's next message; then its channel is closed."""
FREE_BYTES_MIN = 64 << 20
"""Free space that a received index and its checked copy must leave; else it is refused."""

_log = logging.getLogger(__name__)


def agrees_unasked(me: Member, source: Member, phone_forward: str) -> bool:
    """Decide whether a machine may have a project served here, with a port and a certificate, unasked."""
    is_admin = source.is_in_fleet and source.state != "expired" and "admin" in source.roles
    return is_admin and me.is_mere_relay and phone_forward != "off"


class Host:
    """Serves the sources' channels. An index has a lock of its own, so that no revocation waits for a transfer."""

    def __init__(self, node: Node, nursery: Supervisor) -> None:
        self._node, self._register = node, node.get(MESH).grants
        self._changing = defaultdict[str, trio.Lock](trio.Lock)
        self._receiving = defaultdict[str, trio.Lock](trio.Lock)
        nursery.keep_running("hosted indexes", self._run_departures)

    async def accept(self, call: Call) -> replies.AcceptedIndex:
        """Agree to serve one project of one machine."""
        project, replica = typed_project(call.text("project")), self._node.replica
        source = named_other(call, replica)

        if not self._hosted(project, source.node):
            await trio.to_thread.run_sync(self._store_agreement, project, source)
        return {"project": project, "node": source.name, "this_node": replica.me.name}

    def _store_agreement(self, project: str, source: Member) -> None:
        with self._files(project).open_lock():
            self._refuse_taken(project, source)
            self._register.store_publication(Publication(project, "hosted", source.node, source.name))

    def _refuse_taken(self, project: str, source: Member) -> None:
        now_ms = read_clock().wall_ms
        if other := self._register.publications().get(project):
            raise taken(other)
        if self._files(project).index_state() or any(
            row.project == project and row.state(now_ms) == "active" for row in self._register.list()
        ):
            raise Refused(
                f"this machine has its own index or grants of {project}",
                reason="taken",
                hint=f"{source.name} needs another name; run there: hivemesh share index build --project NAME",
            )

    def _admin(self, peer: NodeId) -> Member:
        """Return a machine to which this one agrees without a person's yes here; raises ``Refused`` for any other."""
        source = self._node.replica.member(peer)
        if source is None or not agrees_unasked(self._node.replica.me, source, self._node.live.current.phone_forward):
            raise Refused("nobody there has agreed to serve it", reason="not_accepted")
        return source

    async def _set_up_server(self, request: wire.PublishRequest, peer: NodeId) -> wire.ServerPlan:
        hosted = self._hosted(request.project, peer)
        # A person's `accept` covers the project, and never a port or a certificate.
        if not (request.action == "plan" and hosted and is_served(self._node.home.grants_db.parent)):
            source = self._admin(peer)
            if not hosted:
                self._refuse_taken(project_name(request.project), source)
        setup: ServerSetup = await self._node.load(SERVER_SETUP)
        if request.action == "order":
            await setup.order(request.host)
        elif request.action == "open" and hosted and request.port:
            await setup.open(request.host, request.port, is_ordered=request.is_ordered)
        return await setup.plan()

    def _files(self, project: str) -> ProjectFiles:
        return ProjectFiles(self._node.home.index_dir, project)

    def _hosted(self, project: str, source: NodeId) -> Publication | None:
        one, members = self._register.publications().get(project), self._node.replica.members_now
        return one if one and one.state == "hosted" and members.is_same_machine(one.node, source) else None

    async def remove(self, project: str) -> None:
        """Delete a hosted project's index, its grants and the agreement; the audit log stays."""

        def delete() -> None:
            from query.indexing.indexer import remove_index  # slow to import

            with suppress(Refused, Usage):  # The index is this machine's own, or there is none.
                _copy_meta(self._files(project))
                remove_index(self._node.home.index_dir, project)
            shutil.rmtree(self._files(project).incoming, ignore_errors=True)
            self._register.end_publication(project)

        async with self._changing[project]:
            await trio.to_thread.run_sync(delete)
        await (await self._node.load(SERVER_SETUP)).close_if_unused()

    async def _run_departures(self) -> None:
        """Remove the projects of machines that are no longer members, since those could revoke nothing; and all
        projects once this machine is none.
        """
        replica = self._node.replica
        with replica.changes({MEMBER_CHANGED, EXPULSION}) as changes:
            while True:
                for one in self._register.publications().values():
                    source = replica.member(replica.members_now.current(one.node))
                    if one.state == "hosted" and not (replica.me.is_in and source and source.is_in):
                        await self.remove(one.project)
                await changes.receive()

    async def answer(self, incoming: Incoming) -> None:
        """Serve one request of a source."""
        request = request_of(incoming, wire.PUBLISHING_MESSAGES, wire.PublishRequest)
        talk = Conversation(incoming.channel, wire.PUBLISHING_MESSAGES)
        state: wire.HostState | wire.ServerPlan = wire.HostState()
        try:
            match request.action, self._hosted(request.project, incoming.channel.peer):
                case "remove", hosted:
                    if hosted:
                        await self.remove(hosted.project)
                case "grants", Publication() as hosted:
                    async with self._changing[hosted.project]:
                        state = await self._receive_grants(talk, hosted)
                case "index", Publication() as hosted:
                    async with self._receiving[hosted.project]:
                        await self._receive_index(talk, hosted)
                case "questions", Publication() as hosted:
                    with trio.fail_after(SILENT_S):
                        await questions.offer(talk, self._register, hosted.project)
                case "accept", hosted:
                    if not hosted:
                        source = self._admin(incoming.channel.peer)
                        await trio.to_thread.run_sync(self._store_agreement, project_name(request.project), source)
                case "plan" | "order" | "open", _:
                    state = await self._set_up_server(request, incoming.channel.peer)
                case _:
                    raise Refused("nobody there has agreed to serve it", reason="not_accepted")
        except Refused as error:
            message = truncate(error.message, 600)
            await talk.send(wire.HostRefusal(error.reason, message))
        except Usage as error:
            await talk.send(wire.HostRefusal("invalid", error.message[:200]))
        except (OSError, OurFault) as error:
            _log.warning("the published index of %s was not stored: %s", request.project, error)
            await talk.send(wire.HostRefusal("failed", "it cannot store it; its log says why"))
        except trio.TooSlowError:
            return
        else:
            await talk.send(state)

    async def _receive_grants(self, talk: Conversation, hosted: Publication) -> wire.HostState:
        nonce, replica = os.urandom(16), self._node.replica
        with trio.fail_after(SILENT_S):
            await talk.send(wire.HostReady(nonce))
            signed = await talk.expect(wire.SignedGrants)
        source = replica.member(talk.channel.peer)
        data = wire.signed_bytes(replica.me.node, nonce, hosted.project, signed.content)
        if not (source and verify(source.public_key, Context.GRANTS, self._node.identity.mesh, data, signed.signature)):
            raise Refused("the signature of the grants is invalid", reason="invalid")
        copies = decode_untrusted(GrantCopies, signed.content, bytes_max=wire.GRANTS_BYTES_MAX)
        return await trio.to_thread.run_sync(self._store_grants, hosted, copies, signed.current)

    def _store_grants(self, hosted: Publication, copies: GrantCopies, current: str) -> wire.HostState:
        files, now, sent = self._files(hosted.project), read_clock(), {copy.grant for copy in copies.grants}
        meta = _copy_meta(files)
        self._register.take_copies(hosted, copies.grants, now)
        if meta:
            write_json(files.stamp, Stamp(os.devnull, meta["commit"] if meta["received"] == current else "", {}))
        rows = [row for row in self._register.list() if row.project == hosted.project and row.source]
        rows.sort(key=lambda row: (row.grant in sent, row.last_ms or 0), reverse=True)
        uses = tuple(
            wire.GrantUse(
                row.grant, row.uses, on_day(row.budget, now.wall_ms).used, row.last_ms or 0, row.revoked_ms is not None
            )
            for row in rows[: wire.USES_MAX]
        )
        state = wire.HostState(meta.get("received", ""), uses, is_served=is_served(self._node.home.grants_db.parent))
        if address := read_address(self._node.home.grants_db.parent):
            state = replace(state, url=address.url, fingerprint=address.fingerprint or "", pin=address.pin or "")
            with suppress(OSError):
                state = replace(state, certificate=Path(address.certificate or os.devnull).read_bytes())
        return state

    async def _receive_index(self, talk: Conversation, hosted: Publication) -> None:
        files = self._files(hosted.project)
        with trio.fail_after(SILENT_S):
            start = await talk.expect(wire.IndexStart)
        shutil.rmtree(files.incoming, ignore_errors=True)
        files.incoming.mkdir(mode=0o700, parents=True)
        try:
            if free_bytes(files.incoming) < 2 * start.size + FREE_BYTES_MIN:
                raise Refused("its disk is too full", reason="limit")
            await talk.send(wire.HostReady(bytes(16)))
            async with await trio.open_file(files.incoming / "received", "wb") as file:
                for _ in range(0, start.size, wire.CHUNK_BYTES):
                    with trio.fail_after(SILENT_S):
                        await file.write((await talk.expect(wire.IndexChunk)).data)
            await _check(files, start.version)
            async with self._changing[hosted.project]:
                if self._hosted(hosted.project, hosted.node):
                    await trio.to_thread.run_sync(_install, files)
        finally:
            shutil.rmtree(files.incoming, ignore_errors=True)


async def _check(files: ProjectFiles, version: str) -> None:
    words = call_in_child("node.machines.access.publishing.check_process", "main", str(files.incoming), files.project)
    done = await trio.run_process(words, stdin=version.encode(), capture_stdout=True, capture_stderr=True, check=False)
    if done.returncode:
        cause = done.stderr.strip().rpartition(b"\n")[2][:300]
        _log.warning("the check of the received index of %s ended with %d: %r", files.project, done.returncode, cause)
        raise Refused(done.stdout.decode(errors="replace") or "the index could not be checked", reason="invalid")


def _install(files: ProjectFiles) -> None:
    with files.open_lock():
        _copy_meta(files)
        write_json(files.stamp, Stamp(os.devnull, "", {}))  # It is stale until the source says otherwise.
        os.replace(files.incoming / "checked", files.index)
        sync(files.index_dir)
        renew_copy(files)


def _copy_meta(files: ProjectFiles) -> dict[str, str]:
    """Describe the received index; empty if it is missing or damaged. Raises ``Refused`` if it was built here."""
    if not files.index_state():
        return {}
    try:
        with closing(WholeFile(files.index)) as file:
            meta: dict[str, str] = file.read(lambda db: dict(db.execute("SELECT * FROM meta")), time_ms_max=10_000)
    except Damaged:
        return {}
    if meta.get("repository") != os.devnull:
        raise Refused("it has its own index of that name", reason="taken")
    return meta
