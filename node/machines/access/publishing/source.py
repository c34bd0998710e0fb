"""The source of published indexes: sends each new index and each change of its grants to the project's host."""

from __future__ import annotations

import math
import os
import re
import shlex
from collections import defaultdict
from collections.abc import Collection, Sequence
from contextlib import AbstractAsyncContextManager, suppress
from dataclasses import dataclass, field, replace
from typing import Any, TypeVar

import trio

from mesh.base.clock import read_clock, rfc3339
from mesh.base.codec import encode
from mesh.base.crypto import Context
from mesh.base.errors import MeshError, OurFault, PeerFault, Refused, Unreachable, Usage
from mesh.base.names import base32, typed_project
from mesh.base.ports import Member
from mesh.base.printable import one_line
from mesh.link.address import endpoint_of
from mesh.link.dial import parse_address
from mesh.link.ticks import next_tick
from node.base import replies
from node.base.features import Node
from node.base.messages import publishing as wire
from node.base.operations.call import Call
from node.base.peers.asking import open_request
from node.base.peers.channels import Conversation, expected
from node.base.peers.machine_names import named_other, title
from node.base.peers.purposes import PURPOSE_PUBLISH
from node.base.supervisor import Supervisor
from node.base.wakeup import Wakeup
from node.machines.access.publishing import questions
from node.machines.certificates.wording import is_public_host, parse_host
from node.machines.mesh import MESH
from node.machines.query_server.places import cure
from node.machines.query_server.process import NAME
from query.access.messages import GrantCopies, RevocationBody
from query.access.publications import NO_VERIFIER, Publication, taken
from query.access.token import SCOPE_OWNER
from query.indexing.head import read_meta
from query.indexing.outsiders_copy import ensure_copy
from query.indexing.project_files import ProjectFiles, read_json, write_json
from query.search.stale import file_states, is_stale
from query.server.address import replace_file
from query.server.client_commands import url_from

POLL_S = 1.0
"""Seconds between two looks for changes, and between two attempts to reach a host."""
REFRESH_S = 60.0
"""Seconds after which a host is asked again although nothing has changed, or after it has refused."""
UNSERVED_S = 5.0
"""The same while a host runs no server for active grants, so that the warning ends soon after one starts."""
GRANTS_S = 10.0
"""Seconds that a host has to confirm grants; then the command says that it was not reached."""
USES_S = 3.0
"""Seconds that a listing waits for the hosts' counts; then it shows the last known ones."""
_WAITS_S = {"index": PURPOSE_PUBLISH.serve_s, "questions": 30.0, "plan": 60.0, "open": 120.0, "order": 480.0}
"""Seconds for the longer actions; an order may first wait for that of a phone."""

T = TypeVar("T")


@dataclass(slots=True)
class _Progress:
    """The state of one project's transfers; ``tried`` is the state of its files and grants at the last attempt."""

    tried: object = None
    due_s: float = 0.0
    problem: str = ""
    lacks_server: bool = False
    uses: Sequence[wire.GrantUse] = ()
    sending: trio.Lock = field(default_factory=trio.Lock)


class Source:
    """Handles ``publish`` and ``unpublish``, and keeps the hosts up to date."""

    def __init__(self, node: Node, nursery: Supervisor) -> None:
        self._node, self._register = node, node.get(MESH).grants
        self._progress = defaultdict[str, _Progress](_Progress)
        self._changed, self._storing = Wakeup(), trio.Lock()
        nursery.keep_running("published indexes", self._run)
        node.warnings.append(self._warnings)

    def _publications(self) -> dict[str, Publication]:
        return {name: one for name, one in self._register.publications().items() if one.state != "hosted"}

    def _warnings(self) -> list[str]:
        found = []
        for name, one in self._publications().items():
            if problem := self._progress[name].problem:
                found.append(f"{one.name} may serve {name} with an old index or ended tokens: {problem}")
            elif self._progress[name].lacks_server:
                found.append(
                    f"{NAME} is not running on {one.name}, but grants for {name} are active; "
                    "to fix it: run there: hivemesh config set query.serve 0.0.0.0:8787"
                )
        return found

    async def publish(self, call: Call) -> object:
        """Send an index and its grants to a machine that has agreed, and from then on every change."""
        project, replica = typed_project(call.text("project")), self._node.replica
        host = named_other(call, replica)
        meta = await trio.to_thread.run_sync(read_meta, self._node.home.index_dir, project)
        one = Publication(project, "published", host.node, host.name)
        async with self._storing:
            self._refuse_taken(one)
            if not call.flag("accept"):
                # Only asks for the agreement: no grant leaves before the host is on record here.
                async with self._open(one, "grants") as talk:
                    await self._expect(one, talk, wire.HostReady)
            await trio.to_thread.run_sync(self._register.store_publication, one)
            if call.flag("accept"):
                # After the record, so that an agreement whose reply is lost can be withdrawn.
                async with self._open(one, "accept") as talk:
                    await self._expect(one, talk, wire.HostState)
        self._changed.set()
        await self._send_all(one)
        one, now_ms = self._publications().get(project, one), read_clock().wall_ms
        unusable = (copy for copy in self._register.copies(project) if copy.verifier == NO_VERIFIER)
        return {
            "project": project,
            "node": host.name,
            "commit": meta.commit,
            "url": one.url or None,
            "pin": one.pin or None,
            "to_rotate": [base32(copy.grant) for copy in unusable if copy.expires_ms > now_ms],
        }

    def _refuse_taken(self, one: Publication) -> None:
        old = self._register.publications().get(one.project)
        if old and (old.state == "hosted" or not self._node.replica.members_now.is_same_machine(old.node, one.node)):
            raise taken(old)

    async def host_server(self, call: Call) -> replies.ServerPlan:
        """Have a host describe its server (``plan``), get a certificate (``order``) or start it (``open``)."""
        replica, step = self._node.replica, call.text("step")
        host = named_other(call, replica)
        if step not in ("plan", "order", "open"):
            raise Usage("step must be plan, order or open")
        if not host.mine:
            hint = "to publish on it anyway, see: hivemesh share index publish --help"
            raise Refused(f"{host.label} is another person's machine", reason="role", hint=hint)
        one = Publication(typed_project(call.text("project")), "published", host.node, host.name)
        self._refuse_taken(one)
        name = call.optional_text("host")
        place = parse_host(name, "docs.example.org") if name else ""
        port = call.optional_integer("port", low=1, high=65_535) or 0
        async with self._open(one, step, host=place, port=port, is_ordered=call.flag("is_ordered")) as talk:
            plan = await self._expect(one, talk, wire.ServerPlan)
        # The address and the name are checked, because they go into questions and links.
        proposed = ""
        with suppress(Usage):
            proposed = parse_host(plan.host or self._address_of(host))
        return replace(plan, url=plan.url and url_from(plan.url), host=proposed).as_reply(host.name)

    def _address_of(self, host: Member) -> str:
        """Return a machine's likeliest address: a public one, and IPv4, since many partners lack IPv6."""
        known = [*host.addresses, *self._node.overlay.addresses_of(host.node)]
        names = [parse_address(endpoint_of(address))[0] for address in known]
        return min(names, key=lambda name: (not is_public_host(name), ":" in name), default="")

    async def unpublish(self, call: Call) -> replies.Fields:
        """End a publication. A host that is away is told when it is back."""
        project = typed_project(call.text("project"))
        if not (one := self._publications().get(project)):
            raise Usage(f"{project} is not published", hint="see: hivemesh share index status")
        return await self._withdraw(one)

    async def _withdraw(self, one: Publication) -> dict[str, Any]:
        async with self._storing:
            await trio.to_thread.run_sync(self._register.store_publication, one := one._replace(state="withdrawn"))
        return {"project": one.project, "node": one.name, "problem": (await self.confirm(one))["problem"]}

    async def unpublish_from(self, machines: Collection[str]) -> list[dict[str, Any]]:
        """End the publications on machines that are about to be removed, given by their ids as text."""
        ended = []

        async def end(one: Publication) -> None:
            ended.append(await self._withdraw(one))

        async with trio.open_nursery() as nursery:
            for one in self._publications().values():
                if (host := self._host(one)) and base32(host.node) in machines:
                    nursery.start_soon(end, one)
        return sorted(ended, key=lambda one: one["project"])

    async def confirm(self, one: Publication) -> dict[str, Any]:
        """Send the grants now; returns the host's name, and a ``problem`` unless they are in force there."""
        try:
            await (self._send_removal(one) if one.state == "withdrawn" else self._send_grants(one))
        except MeshError as error:
            return {"node": one.name, "problem": error.message}
        return {"node": one.name, "problem": None, "lacks_server": self._progress[one.project].lacks_server}

    async def refresh(self) -> None:
        """Ask all hosts for their addresses and the use of the grants."""
        with trio.move_on_after(USES_S):
            async with trio.open_nursery() as nursery:
                for one in self._publications().values():
                    nursery.start_soon(self.confirm, one)

    def add_uses(self, rows: list[dict[str, Any]]) -> None:
        """Add the host, and the use that it last reported, to this machine's rows of ``share list --outsider``."""
        for project, one in self._publications().items():
            uses = {base32(use.grant): use for use in self._progress[project].uses}
            for row in (row for row in rows if row["project"] == project):
                row["published_to"] = one.name
                if (use := uses.get(row["grant"])) and use.uses:
                    row["uses"] += use.uses
                    row["used_today"] += use.used_today
                    row["last_used_at"] = max(row["last_used_at"] or "", rfc3339(use.last_ms) or "")

    async def _run(self) -> None:
        async with trio.open_nursery() as nursery:
            while True:
                for project, one in (published := self._publications()).items():
                    progress, files = self._progress[project], ProjectFiles(self._node.home.index_dir, project)
                    copies = self._register.copies(project)
                    state = (
                        one.state,
                        file_states([files.index, files.checked, files.stamp]),
                        copies,
                        progress.lacks_server,
                        questions.settled(self._register, project),
                    )
                    is_due = state != progress.tried or trio.current_time() >= progress.due_s
                    if is_due and not progress.sending.locked():
                        progress.tried = state
                        nursery.start_soon(self._try_send_all, one)
                with trio.move_on_at(next_tick(POLL_S) if published else math.inf):
                    await self._changed.wait()

    async def _try_send_all(self, one: Publication) -> None:
        progress = self._progress[one.project]
        try:
            await self._send_all(one)
            pause_s = UNSERVED_S if progress.lacks_server else REFRESH_S
        except MeshError as error:
            progress.problem, pause_s = error.message, 0 if isinstance(error, Unreachable) else REFRESH_S
        progress.due_s = trio.current_time() + pause_s

    async def _send_all(self, one: Publication) -> None:
        progress, files = self._progress[one.project], ProjectFiles(self._node.home.index_dir, one.project)
        async with progress.sending:
            if one.state == "withdrawn":
                await self._send_removal(one)
            else:
                on_host = await self._send_grants(one)
                # After the grants, which must not wait.
                await trio.to_thread.run_sync(ensure_copy, files, abandon_on_cancel=True)
                if on_host != files.published_state():
                    await self._send_index(one, files)
                    await self._send_grants(one)  # Says whether the index is still current.
                # Last, so that a failure here keeps no withdrawn text on the host.
                if any(SCOPE_OWNER in copy.scopes for copy in self._register.copies(one.project)):
                    async with self._open(one, "questions") as talk:
                        await questions.collect(talk, self._register, one.project)
                        await self._expect(one, talk, wire.HostState)
            progress.problem = ""

    def _host(self, one: Publication) -> Member | None:
        host = self._node.replica.member(self._node.replica.members_now.current(one.node))
        return host if host and host.is_in else None

    def _open(self, one: Publication, action: str, **place: Any) -> AbstractAsyncContextManager[Conversation]:
        if not (host := self._host(one)):
            raise Refused(f"{one.name} is no longer a member", reason="gone")
        if action != "remove" and self._node.is_restored():
            raise Refused("this machine was restored from a backup, and has not resumed", reason="restored")
        return open_request(
            self._node.channels,
            host,
            PURPOSE_PUBLISH,
            wire.PUBLISHING_MESSAGES,
            wire.PublishRequest(one.project, action, **place),
            wait_s=_WAITS_S.get(action, GRANTS_S),
            bulk=action == "index",
        )

    async def _expect(self, one: Publication, talk: Conversation, kind: type[T]) -> T:
        if isinstance(reply := await talk.receive(), wire.HostRefusal):
            hint = cure(reply.reason, one.name)
            if reply.reason == "not_accepted":
                hint = (
                    "it will be able to read the whole index. To agree, log in and run there: "
                    f"hivemesh share index accept {one.project} --from {shlex.quote(title(self._node.replica.me))}"
                )
            if reply.reason == "not_accepted" and kind is wire.ServerPlan:
                hint += "; typed, that also offers to start its server"
            if reply.reason == "taken":
                hint = "index it under another name: hivemesh share index build --project NAME"
            verb = "cannot serve" if cure(reply.reason, one.name) else "refuses"
            message = f"{one.name} {verb} {one.project}: {one_line(reply.message, 600)}"
            raise Refused(message, reason=reply.reason, hint=hint)
        return expected(kind, reply)

    async def _send_removal(self, one: Publication) -> None:
        if host := self._host(one):
            async with self._open(one, "remove") as talk:
                await self._expect(one, talk, wire.HostState)
        async with self._storing:
            if self._publications().get(one.project) == one:
                await trio.to_thread.run_sync(self._register.end_publication, one.project)
        if not host:
            raise Refused(f"{one.name} is no longer a member, and will not be told", reason="gone")

    async def _send_grants(self, one: Publication) -> str:
        """Replace the host's grants; returns the version of its index."""
        files, identity, current = ProjectFiles(self._node.home.index_dir, one.project), self._node.identity, ""
        with trio.move_on_after(USES_S), suppress(MeshError):  # A revocation must not depend on index or repository.
            current = await trio.to_thread.run_sync(_current_version, files, abandon_on_cancel=True)
        async with self._open(one, "grants") as talk:
            nonce = (await self._expect(one, talk, wire.HostReady)).nonce
            content = encode(GrantCopies(copies := self._register.copies(one.project)))
            data = wire.signed_bytes(talk.channel.peer, nonce, one.project, content)
            await talk.send(
                wire.SignedGrants(content, identity.node.sign(Context.GRANTS, identity.mesh, data), current)
            )
            state = await self._expect(one, talk, wire.HostState)
        progress, now_ms = self._progress[one.project], read_clock().wall_ms
        progress.uses = state.uses
        progress.lacks_server = not state.is_served and any(copy.expires_ms > now_ms for copy in copies)
        revoked = {use.grant for use in state.uses if use.is_revoked} & {copy.grant for copy in copies}
        endings = [RevocationBody(grant, f"revoked on {one.name}") for grant in revoked]
        await trio.to_thread.run_sync(self._register.apply_endings, endings, read_clock())
        async with self._storing:
            await trio.to_thread.run_sync(self._store_address, one, files, state)
        return state.version

    def _store_address(self, one: Publication, files: ProjectFiles, state: wire.HostState) -> None:
        """Keep the host's version and address, which is checked because it goes into commands that people paste."""
        new = None
        if re.fullmatch(r"([0-9a-f]{64}sha256//[A-Za-z0-9+/]{43}=)?", state.fingerprint + state.pin):
            with suppress(Usage):
                new = one._replace(url=state.url and url_from(state.url), fingerprint=state.fingerprint, pin=state.pin)
        if new is None:
            raise PeerFault(f"{one.name} reports an invalid address")
        stored = self._publications().get(one.project)
        if stored and (stored.state, stored.node) == (one.state, one.node):
            if new.pin and (new != stored or not files.certificate.exists()):
                replace_file(files.certificate, state.certificate)
            if read_json(files.on_host) != (confirmed := [one.node.hex(), state.version]):
                with suppress(OSError):  # Then the host counts as out of date.
                    write_json(files.on_host, confirmed)
            if new != stored:
                self._register.store_publication(new)

    async def _send_index(self, one: Publication, files: ProjectFiles) -> None:
        version = files.published_state()  # Before the file is opened, so that one replaced in between is sent again.
        await trio.to_thread.run_sync(ensure_copy, files, abandon_on_cancel=True)
        try:
            async with await trio.open_file(files.outside if files.outside.exists() else files.index, "rb") as file:
                if version != files.published_state():
                    raise Unreachable("the index has just changed, and is sent again")
                if not version or not 0 < (size := os.fstat(file.fileno()).st_size) <= wire.INDEX_BYTES_MAX:
                    raise Refused(f"the index is empty, or over {wire.INDEX_BYTES_MAX >> 20} MiB", reason="limit")
                async with self._open(one, "index") as talk:
                    await talk.send(wire.IndexStart(version, size))
                    await self._expect(one, talk, wire.HostReady)
                    while data := await file.read(wire.CHUNK_BYTES):
                        await talk.send(wire.IndexChunk(data))
                    await self._expect(one, talk, wire.HostState)
        except OSError as error:
            raise OurFault(
                f"the index here cannot be read ({error.strerror}); build it again, or: "
                f"hivemesh share index unpublish {one.project}"
            ) from error


def _current_version(files: ProjectFiles) -> str:
    version = files.published_state()
    return version if is_stale(files.index_dir, read_meta(files.index_dir, files.project)) is False else ""
