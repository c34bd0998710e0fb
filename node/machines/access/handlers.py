"""Handlers of ``share`` for outsiders: create, list, rotate and revoke their grants, and replicate them.

The grants database of the machine that answers the outsider decides. Grants are replicated, so that the owner's other
machines can list and revoke them; a received revocation is applied regardless of clocks.
"""

from __future__ import annotations

import logging
import os
from collections.abc import Awaitable, Callable, Iterable, Iterator
from dataclasses import dataclass, field, replace
from functools import partial
from typing import TYPE_CHECKING, Any

import trio

from mesh.base.clock import Now, read_clock, rfc3339
from mesh.base.codec import Malformed, decode_untrusted, encode
from mesh.base.errors import MeshError, Usage
from mesh.base.names import GrantId, NodeId, base32, typed_project
from mesh.base.ports import Entry, Sealer
from mesh.base.quantities import parse_duration_s
from mesh.records.kinds import GRANT, GRANT_REVOCATION, Role
from mesh.records.schemas import AboutBody
from mesh.replica.replica import Replica
from node.base.config.project_names import NAMELESS
from node.base.home.paths import Home
from node.base.operations.call import Call
from node.sessions.share.grant_records import grant_of, make_room, seal_names, unseal_names
from node.sessions.share.index_source import check_grant, nameless_warnings
from query.access.grant_store import Register
from query.access.grants import GrantName, GrantRow, find_grant
from query.access.messages import (
    PER_DAY_MAX,
    RATE_PER_MIN_MAX,
    Ending,
    GrantBody,
    RevocationBody,
    RotationBody,
    ending_from_untrusted,
)
from query.access.revocation_file import FILE_NAME, merge_revocation_file
from query.access.token import SCOPE_DOCS, SCOPE_OWNER, SCOPE_QUERY, expiry_from
from query.indexing.project_files import ProjectFiles
from query.server.address import PublicAddress
from query.server.client_commands import URL_DEFAULT, client_commands, url_from, with_address

if TYPE_CHECKING:
    from node.machines.access.publishing.source import Source

TEXT_BYTES_MAX = 512
"""Bytes of a text argument; a longer one is a usage error."""
RETRY_S = 10.0
"""Seconds until a revocation that could not be stored is tried again."""
LOST_SHOWN_MAX = 5
"""Lost grants that the warning in `status` names."""
PUBLISH_S = 60.0
"""Longest time until grants that could not be published are published again."""

_LOST = b"lost"
"""End of the key of a revocation that only reports a loss; versions up to 0.2.0 list such a grant as revoked."""

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class AccessHandlers:
    """Handlers of ``share`` for outsiders.

    Attributes:
        home: Has the indexes, the server's address and the revocation file; None for a register that is outside any
            home.
        load_source: Loads the sender of published indexes.
    """

    replica: Replica
    register: Register
    sealer: Sealer
    home: Home | None = None
    load_source: Callable[[], Awaitable[Source]] | None = None
    _publishing: trio.Lock = field(default_factory=trio.Lock)

    async def grant(self, call: Call) -> object:
        """Create a grant; returns its token."""
        now = read_clock()
        named, expires, url = (
            call.optional_text(name, bytes_max=TEXT_BYTES_MAX) for name in ("parent", "expires", "url")
        )
        parent = None if named is None else self._own_grant(named, now)
        project = typed_project(
            (call.optional_text("child_project") or parent.project) if parent else call.text("project")
        )
        life_s, until_ms = (None, None) if expires is None else expiry_from(expires)
        await self._check_index(call, project, now)
        await self._warn_of_clock(call, now)
        async with self._publishing:
            await make_room(self.replica)
        # Only a link for which the person has named it may write to them.
        default_scopes = [one for one in parent.scopes if one != SCOPE_OWNER] if parent else [SCOPE_QUERY, SCOPE_DOCS]
        grant = partial(
            self.register.grant,
            project,
            call.texts("scopes", count_max=4) or default_scopes,
            label=call.optional_text("label", bytes_max=256) or "",
            life_s=life_s,
            until_ms=until_ms,
            rate_per_min=call.optional_integer("rate_per_min", low=1, high=RATE_PER_MIN_MAX),
            per_day=call.optional_integer("per_day", low=1, high=PER_DAY_MAX),
            parent=parent.grant if parent else None,
            serve_at=url_from(url) if url is not None else parent.serve_at if parent else URL_DEFAULT,
            now=now,
        )
        row, token = await trio.to_thread.run_sync(grant)
        await self.try_publish()
        return await self._issued(row, token)

    async def _warn_of_clock(self, call: Call, now: Now) -> None:
        if warning := self.register.clock_warning(now):
            await call.warn(warning)

    async def _check_index(self, call: Call, project: str, now: Now) -> None:
        """Refuse a grant for another repository than the caller's own of that name, and warn of a project without an
        index.
        """
        if self.home is None:
            return
        has_index = os.path.isfile(self.home.index_dir / f"{project}.db")  # noqa: ASYNC240 - one stat in the home
        is_in_use = has_index or self._has_active(project, now)
        await trio.to_thread.run_sync(
            partial(check_grant, self.home, project, call.optional_text("folder", bytes_max=4096), is_in_use=is_in_use)
        )
        if has_index:
            return
        import difflib

        close = difflib.get_close_matches(project, [path.stem for path in self.home.index_dir.glob("*.db")], 1)
        message = f"{project} has no index on this machine" + (
            f"; did you mean {close[0]}?"
            if close
            else f"; create it: hivemesh share index build PATH --project {project}"
        )
        await call.warn(f"questions get status 404 for now, because {message}")

    async def rotate(self, call: Call) -> object:
        """Give a grant of this machine a new token; returns what ``grant`` does."""
        now, overlap, url = read_clock(), call.text("overlap"), call.optional_text("url", bytes_max=TEXT_BYTES_MAX)
        overlap_s = 0 if overlap in ("0", "0s", "0m", "0h", "0d") else parse_duration_s(overlap)
        url = None if url is None else url_from(url)
        await self._warn_of_clock(call, now)
        row, token = await trio.to_thread.run_sync(
            self.register.rotate,
            self._own_grant(call.text("grant", bytes_max=TEXT_BYTES_MAX), now).grant,
            overlap_s,
            now,
        )
        await self.try_publish()
        return await self._issued(row, token, url)

    async def _issued(self, row: GrantRow, token: str, url: str | None = None) -> dict[str, Any]:
        told, data_dir = await self._tell_host(row.project), self.home.grants_db.parent if self.home else None
        row = replace(row, serve_at=url) if url else self._addressed([row])[0]
        return row.granted_json(token) | client_commands(row, token, data_dir, self._hosts().get(row.project)) | told

    async def _tell_host(self, project: str) -> dict[str, Any]:
        """Send a published project's grants to its host; returns the field ``host`` of a result, or nothing."""
        one = self.register.publications().get(project)
        if not one or one.state == "hosted" or not self.load_source:
            return {}
        told, address = await (await self.load_source()).confirm(one), self._hosts().get(project)
        return {"host": told | {"url": address and address.url}}

    def _hosts(self) -> dict[str, PublicAddress]:
        """Return the known addresses of the published projects."""
        return {
            name: PublicAddress(
                one.url,
                one.fingerprint,
                one.pin,
                str(ProjectFiles(self.home.index_dir, name).certificate) if one.pin else None,
            )
            for name, one in self.register.publications().items()
            if self.home and one.state == "published" and one.url
        }

    def _addressed(self, rows: Iterable[GrantRow]) -> list[GrantRow]:
        hosts = self._hosts()
        rows = (
            replace(row, serve_at=hosts[row.project].url)
            if row.project in hosts and row.serve_at in (None, URL_DEFAULT)
            else row
            for row in rows
        )
        return with_address(rows, self.home.grants_db.parent if self.home else None)

    def _find(self, name: str, now: Now) -> GrantRow | tuple[Entry, GrantBody]:
        """Find a grant by its label or id: one of the register, or the record of another."""
        remote = {body.grant: (entry, body) for entry, body in self._replicated_grants(now)}
        revoked = self._revoked()
        names = (
            GrantName(GrantId(id), body.label, id not in revoked and body.expires_s * 1000 > now.wall_ms)
            for id, (_, body) in remote.items()
        )
        # A hosted grant can be in both, and only its record has the label.
        grant = find_grant(name, [*(one for one in self.register.names(now) if one.grant not in remote), *names])
        return next((row for row in self.register.list() if row.grant == grant), None) or remote[grant]

    def _own_grant(self, name: str, now: Now) -> GrantRow:
        found = self._find(name, now)
        if isinstance(found, GrantRow):
            return found
        if node := self._replicated(*found, now)["node"]:
            raise Usage(f"this grant is served by {node}", hint="run the command on that machine")
        raise Usage(
            "this grant was lost when a backup was restored, or with a damaged file",
            hint="create a new one: hivemesh share add --outsider PROJECT",
        )

    async def list_grants(self, call: Call) -> object:
        """List the grants of this machine and of the owner's other machines."""
        now = read_clock()
        await self._warn_of_clock(call, now)
        for warning in self._index_warnings():
            await call.warn(warning)
        is_source = any(one.state != "hosted" for one in self.register.publications().values())
        if source := await self.load_source() if is_source and self.load_source else None:
            await source.refresh()
        wall_ms = self.register.believed_ms(now)
        here = [{**row.as_json(wall_ms), "node": None} for row in self._addressed(self.register.list())]
        if source:
            source.add_uses(here)
        remote = {
            base32(body.grant): self._replicated(entry, body, now) for entry, body in self._replicated_grants(now)
        }
        for row in here:
            row["label"] = remote.pop(row["grant"], row)["label"]  # A hosted grant is listed once.
        return [*here, *remote.values()]

    def _replicated_grants(self, now: Now) -> list[tuple[Entry, GrantBody]]:
        """List the grants that only their records in the mesh show: those of the owner's other machines, and lost ones
        of this machine.
        """
        me, stored = self.replica.me, {row.grant for row in self.register.list()}
        found: list[tuple[Entry, GrantBody]] = []
        for entry in self.replica.entries(GRANT):
            if entry.owner != me.owner or (body := grant_of(entry)) is None:
                continue
            # This machine deletes its own grants some time after they expire, which leaves their records.
            if not self._is_mine(entry) or (body.grant not in stored and body.expires_s * 1000 > now.wall_ms):
                found.append((entry, unseal_names(body, entry.author, self.sealer)))
        return found

    def _is_mine(self, entry: Entry) -> bool:
        return self.replica.members_now.is_same_machine(entry.author, self.replica.me.node)

    def warnings(self) -> list[str]:
        """Return the warnings about lost grants, missing indexes, grants whose repository is not certain, and the
        clock.
        """
        clock = self.register.clock_warning(now := read_clock())
        unsure = nameless_warnings(self.home) if self.home and self._has_active(NAMELESS, now) else []
        return self._lost_warnings() + self._index_warnings() + unsure + ([clock] if clock else [])

    def _has_active(self, project: str, now: Now) -> bool:
        return any(row.project == project and row.state(now.wall_ms) == "active" for row in self.register.list())

    def _index_warnings(self) -> list[str]:
        """Name the projects with active grants and no index, as after a restore on a new machine."""
        if (home := self.home) is None:
            return []
        active = {row.project for row in self.register.active(read_clock())}
        projects = sorted(name for name in active if not (home.index_dir / f"{name}.db").exists())
        why = "has active grants and no index, so questions get status 404"
        return [
            f"{name} {why}; to make it: hivemesh share index build PATH --project {name}"
            for name in projects[:LOST_SHOWN_MAX]
        ]

    def _lost_warnings(self) -> list[str]:
        """Return one warning if grants are lost: created on this machine after the backup from which its grants
        database was restored.
        """
        revoked = self._revoked()
        lost = [
            body.label or base32(body.grant)
            for entry, body in self._replicated_grants(read_clock())
            if self._is_mine(entry) and body.grant not in revoked
        ]
        if not lost:
            return []
        names = ", ".join(lost[:LOST_SHOWN_MAX]) + (", ..." if len(lost) > LOST_SHOWN_MAX else "")
        return [
            "grants are missing in the restored backup or were in a damaged file, so their tokens no longer work: "
            f"{names}. To end this warning: hivemesh share remove --outsider GRANT"
        ]

    def _replicated(self, entry: Entry, body: GrantBody, now: Now) -> dict[str, Any]:
        member = None if self._is_mine(entry) else self.replica.member(entry.author)
        state = "expired" if body.expires_s * 1000 <= now.wall_ms else "lost" if self._is_mine(entry) else "active"
        if body.grant in self._revoked():
            state = "revoked"
        elif state == "active" and any(
            _is_loss(one, end) and end.grant == body.grant for one, _, end in self._endings()
        ):
            state = "lost"
        return {
            "grant": base32(body.grant),
            "project": body.project,
            "scopes": list(body.scopes),
            "label": body.label,
            "expires_at": rfc3339(body.expires_s * 1000),
            "rate_per_min": body.rate_per_min,
            "per_day": body.per_day,
            "serve_at": None,
            "parent": base32(body.parent) or None,
            "rotated_at": None,
            "overlap_ends_at": None,
            "state": state,
            "created_at": None,
            "revoked_at": None,
            "used_today": None,
            "uses": None,
            "last_used_at": None,
            "node": member.name if member else None if self._is_mine(entry) else base32(entry.author),
        }

    def _revoked(self) -> set[bytes]:
        """Return the ids of grants that a record in the mesh revokes."""
        return {
            end.grant
            for entry, _, end in self._endings()
            if isinstance(end, RevocationBody) and not _is_loss(entry, end)
        }

    def _endings(self) -> Iterator[tuple[Entry, NodeId, Ending]]:
        """List the revocations and rotations in the mesh, each with the machine that serves its grant."""
        for entry in self.replica.entries(GRANT_REVOCATION):
            try:
                about = decode_untrusted(AboutBody, entry.body, bytes_max=512)
            except Malformed:
                continue
            if end := ending_from_untrusted(about.content):
                yield entry, NodeId(about.node), end

    def _own_rotations(self) -> list[RotationBody]:
        """List the rotations that this machine has published; one by another machine could bring an old secret back."""
        return [end for entry, _, end in self._endings() if isinstance(end, RotationBody) and self._is_mine(entry)]

    async def revoke(self, call: Call) -> object:
        """Revoke a grant of this machine or of another machine of its owner, by label or id."""
        now = read_clock()
        found = self._find(call.text("grant", bytes_max=TEXT_BYTES_MAX), now)
        if not isinstance(found, GrantRow):
            entry, body = found
            await self.replica.publish(
                GRANT_REVOCATION, body.grant, encode(AboutBody(body.serve_at, encode(RevocationBody(body.grant))))
            )
            return self._replicated(entry, body, now)
        row = await trio.to_thread.run_sync(self.register.revoke, base32(found.grant), now)
        await self.try_publish()
        return self._addressed([row])[0].as_json(now.wall_ms) | await self._tell_host(row.project)

    def _merge_file(self) -> None:
        try:
            if self.home is not None:
                merge_revocation_file(self.register, self.home.mark_file.with_name(FILE_NAME), read_clock())
        except MeshError as fault:
            log.warning("%s", fault.message)

    async def try_publish(self) -> None:
        """Publish new grants and revocations; on failure they still apply on this machine, and are published later."""
        await trio.to_thread.run_sync(self._merge_file)
        if not self.replica.may(Role.MEMBER):
            return  # A viewer may not publish records; its grants work on this machine only.
        try:
            async with self._publishing:
                await self.publish()
        except MeshError as fault:
            log.warning("grants were not published: %s", fault.message)

    async def publish(self) -> None:
        """Publish the grants, revocations and rotations that have no record in the mesh yet."""
        granted, revoked = self.register.unpublished()
        me, now_ms = self.replica.me.node, read_clock().wall_ms
        # Grants that were published in an earlier mesh of this machine have no record in the present one.
        present = {entry.key for entry in self.replica.entries(GRANT) if entry.author == me}
        new = {row.grant for row in granted}
        own = [row for row in self.register.list() if row.source is None]
        missing = (r for r in own if r.grant not in present | new and r.state(now_ms) == "active")
        granted = [*granted, *missing]
        for row in granted:
            await self._publish_grant(row.body(me))
        for end in revoked:
            await self.replica.publish(GRANT_REVOCATION, end.grant, encode(AboutBody(me, encode(end))))
        published = set(self._own_rotations())
        for row in own:
            # After a restore the mesh may have a later rotation, which must not be overwritten.
            last = row.rotation
            if (
                last
                and row.state(now_ms) == "active"
                and not any(one.grant == row.grant and one.rotated_ms >= last.rotated_ms for one in published)
            ):
                await self.replica.publish(
                    GRANT_REVOCATION, row.grant + b"rotation", encode(AboutBody(me, encode(last)))
                )
        await self.register.mark_published([row.grant for row in granted], [end.grant for end in revoked])
        await self._publish_losses()
        await self._convert_records()

    async def _publish_losses(self) -> None:
        """Tell the other machines which grants are lost, and take that back for those that a later restore has brought
        back.
        """
        me = self.replica.me.node
        lost = {body.grant for entry, body in self._replicated_grants(read_clock()) if self._is_mine(entry)}
        told = {end.grant for entry, _, end in self._endings() if entry.author == me and _is_loss(entry, end)}
        for grant in lost - told - self._revoked():
            await self.replica.publish(
                GRANT_REVOCATION, grant + _LOST, encode(AboutBody(me, encode(RevocationBody(grant))))
            )
        for grant in told - lost:
            await self.replica.withdraw(GRANT_REVOCATION, grant + _LOST)

    async def _publish_grant(self, body: GrantBody) -> None:
        content = encode(seal_names(body, self.sealer))
        await self.replica.publish(GRANT, body.grant, encode(AboutBody(body.serve_at, content)))

    async def _convert_records(self) -> None:
        """Encrypt the plain names in this machine's earlier records, those of ended grants too."""
        me = self.replica.me.node
        for entry in reversed(self.replica.entries(GRANT)):
            if entry.author == me and (body := grant_of(entry)) and not body.sealed:
                await self._publish_grant(body)

    async def run(self) -> None:
        """Keep the register and the records in step, until cancelled."""
        # The record of a lost grant comes back from another machine.
        changes = self.replica.changes({GRANT, GRANT_REVOCATION})
        while True:
            pause_s = PUBLISH_S
            try:
                await self.apply()
            except MeshError as fault:
                log.error("revocations could not be applied: %s", fault.message)
                pause_s = RETRY_S
            await self.try_publish()
            with trio.move_on_after(pause_s):
                await changes.receive()

    async def apply(self) -> None:
        """Apply the mesh's revocations of this machine's grants, and its own revocations and rotations that a restored
        database lacks.
        """
        me = self.replica.me.node
        await trio.to_thread.run_sync(self._merge_file)
        await trio.to_thread.run_sync(self.register.apply_endings, self._own_rotations(), read_clock())
        known = {row.grant for row in self.register.list() if row.revoked_ms is not None}
        # So the owner's other machines can revoke a hosted grant while its source is away.
        sources: dict[bytes, NodeId] = {row.grant: row.source for row in self.register.list() if row.source}
        for entry, node, end in self._endings():
            if (
                isinstance(end, RevocationBody)
                and not _is_loss(entry, end)
                and self.replica.members_now.is_same_machine(node, sources.get(end.grant, me))
                and end.grant not in known
            ):
                await self.register.apply_remote_revocation(end, read_clock())


def _is_loss(entry: Entry, end: Ending) -> bool:
    return entry.key == end.grant + _LOST
