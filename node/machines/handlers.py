"""Handlers of ``status``, ``machine list``, ``machine key``, ``machine discover`` and ``machine connect``."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

import trio

from mesh.base.clock import Now, read_clock, rfc3339
from mesh.base.errors import Refused, Unreachable
from mesh.base.names import NodeId, base32, fingerprint_text
from mesh.base.ports import Member
from mesh.base.quantities import parse_duration_s
from mesh.discovery.announcements import Sighting
from mesh.link.dial import ADDRESSES_MAX
from mesh.link.transport import PIPED
from mesh.overlay.overlay import Overlay
from mesh.records.certificates import RENEW_GRACE_S
from mesh.records.offline_root import FILE_BYTES_MAX, read_file_untrusted
from mesh.replica import store
from mesh.replica.directory import is_over
from mesh.replica.forgotten import ForgottenMachines
from mesh.replica.replica import Replica
from node import VERSION
from node.base.config.addresses import parse_remote
from node.base.features import Node
from node.base.operations.call import Call
from node.base.peers.machine_names import GONE, find_gone, machine_labels, named_other, title
from node.base.peers.rights import RightSettings, explain
from node.base.peers.versions import awaits_update, way_to_update
from node.base.projects.clones import read_clones
from node.machines.absences import Absences
from node.machines.diagnosis import denial_hint
from node.machines.mesh import Mesh
from node.machines.offline_root import apply_records
from node.tasks.feature import TASKS

if TYPE_CHECKING:
    from mesh.discovery.discovery import Discovery
    from node.base import replies

DISCOVER_S_MAX = 30
"""Longest search of `discover`; a longer request is shortened to it."""
CLOCK_WARN_MS = 10 * 60 * 1000
"""If this machine's newest record is further ahead of its clock than this, `status` and `doctor` warn."""


@dataclass(frozen=True, slots=True)
class MachineHandlers:
    """Handlers of the commands for machines.

    Attributes:
        api: Receives the addresses of the HTTP interface.
    """

    node: Node
    mesh: Mesh
    replica: Replica
    overlay: Overlay
    discovery: Discovery | None
    forgotten: ForgottenMachines
    absences: Absences
    api: list[str] = field(default_factory=list)

    # Reading ---------------------------------------------------------------------------------------------------

    async def status(self, call: Call) -> replies.Status:
        """Return the state of the running node."""
        me, now = self.replica.me, read_clock()
        state: replies.Status = {
            "node": {
                "id": base32(me.node),
                "name": me.name,
                "fingerprint": fingerprint_text(me.public_key),
                "owner": me.owner_name,
                "version": VERSION,
                "boot": self.mesh.boot.hex(),
                "uptime_s": int(now.steady_s - self.mesh.started.steady_s),
            },
            "mesh": {
                "id": base32(self.node.identity.mesh),
                "members": 1 + sum(m.is_in for m in self.replica.members()),
                "roles": sorted(me.roles),
            },
            "listen": list(self.mesh.reach.listening),
            "advertise": list(self.mesh.reach.addresses()),
            "api": next(iter(self.api), None),
            "discovery": self._discovery_state(),
            "links": self._links(),
            "runs": self.node.live.runs(),
            **self.node.get(TASKS).worker_json(),  # type: ignore[typeddict-item]  # mypy wants the optional keys in it too.
            "warnings": self.warnings(),
        }
        if call.flag("project_names"):  # Only the screens ask for it.
            state["project_names"] = await trio.to_thread.run_sync(
                lambda: read_clones(self.node.home.gate_dir).usual_names()
            )
            state["inbox_warnings"] = [text for source in self.node.inbox_warnings for text in source()]
        return state

    def _discovery_state(self) -> replies.StatusOfDiscovery:
        if self.discovery is None:
            return {"on": False, "reason": "disabled by the settings"}
        word, reason = self.discovery.state
        return {"on": word == "on", "reason": reason or None}

    def _links(self) -> list[replies.StatusOfLink]:
        rows: list[replies.StatusOfLink] = []
        for node, held in self.overlay.links.items():
            member = self.replica.member(node)
            rows.append(
                {
                    "node": base32(node),
                    "name": member.name if member else None,
                    "kind": "direct" if held.is_direct else "circuit",
                    "via": ", ".join(self._name_of(relay) for relay in held.via) or None,
                    "address": held.address,
                    "ssh": held.link.remote == PIPED,
                    "rtt_ms": _rounded(held.link.rtt_ms),
                    "since": rfc3339(held.since.wall_ms),
                }
            )
        return rows

    def _name_of(self, node: NodeId) -> str:
        member = self.replica.member(node)
        return base32(node) if member is None else member.name

    def warnings(self) -> list[str]:
        """Return the warnings of ``status``."""
        found = [text for source in (*self.node.warnings, self._standing) for text in source()]
        if self.discovery is not None and self.discovery.state[0] != "on" and self.discovery.state[1] != "starting":
            found.append(f"discovery is off: {self.discovery.state[1]}")
        found += self._clock_warnings()
        if alike := [m for m in (self.replica.me, *self.replica.members()) if m.is_in and m.has_namesake]:
            found.append("machines with the same name: " + ", ".join(m.label for m in alike))
        found += self.overlay.duplicates.warnings(self._title)
        for node in self.replica.equivocations.authors:
            found.append(
                f"{self._title(node)} signed two contradicting records: "
                "its home was restored or copied, or it is hostile. To remove it: hivemesh machine remove MACHINE"
            )
        for node in self.replica.members_now.frozen - self.replica.members_now.contested:
            frozen = self.replica.member(node)
            found.append(f"two certificates name different owners of {title(frozen) if frozen else node.hex()}")
        return found

    def _clock_warnings(self) -> list[str]:
        """Warn if this machine's records are ahead of its clock. Only linked machines can show which of the two is
        wrong.
        """
        ahead_ms = self.replica.clock_ahead_ms
        if ahead_ms <= CLOCK_WARN_MS:
            return []
        hours = f"{ahead_ms / 3_600_000:.1f} h"
        held = (
            f"other machines hold back its records for up to {hours}; "
            f"wait, or end that now: hivemesh machine key rotate"
        )
        if self.overlay.links and abs(self.replica.clock_difference_ms) < CLOCK_WARN_MS:
            return [f"this machine's clock was ahead and is right again, but {held}"]
        return [f"this machine's clock went back by {hours}. If the clock is wrong, set it. If it is right, {held}"]

    def _title(self, node: NodeId) -> str:
        member = self.replica.member(node)
        return title(member) if member else base32(node)[:8]

    def _standing(self) -> list[str]:
        """Return warnings about this machine's own membership, and on an admin machine about expired certificates."""
        me = self.replica.me
        if me.state == "expelled":
            members = self.replica.members_now
            expulsion = members.expulsions.get(members.certificates[me.node].lineage)
            who = None if expulsion is None else self.replica.member(expulsion.author)
            by = f" by {title(who)}" if who is not None else ""
            return [f"this machine was expelled from its mesh{by}; it can join again with a new invite"]
        if me.state == "expired":
            if is_over(self.replica.members_now.certificates[me.node], read_clock().wall_s):
                return [
                    f"this machine's temporary membership ended at {self._expiry(me)}; "
                    "to join again with a new invite: hivemesh join --leave-current -"
                ]
            return [
                f"this machine's certificate expired at {self._expiry(me)}; renew it on an admin machine, "
                f"there: hivemesh machine key renew {me.name}{self.replica.advise_without_admin()}"
            ]
        if "admin" not in me.roles:
            return []
        now_s = read_clock().wall_s
        ended = (m for m in self.replica.members() if m.state == "expired" and self._ended_s(m) + RENEW_GRACE_S < now_s)
        return [
            f"the certificate of {title(m)} expired at {self._expiry(m)}; "
            f"to renew it: hivemesh machine key renew {m.unique_name}"
            for m in ended
        ]

    def _ended_s(self, member: Member) -> int:
        return self.replica.members_now.certificates[member.node].not_after_s or 0

    async def peers(self, call: Call) -> list[replies.Peer]:
        """List the other machines; with ``members``, none that has left. Events say if this machine is no member any
        more, and with ``explain`` why machines are not reached.
        """
        now = read_clock()
        if self.replica.me.state != "live":
            for warning in self._standing():
                await call.event({"kind": "warning", "text": warning})
        listed = self._listed()
        for check in self.absences.checks(listed) if call.flag("explain") else ():
            await call.note("; ".join(filter(None, (check.found, check.mend))))
        settings = self.node.live.rights()
        return [
            self._peer(member, now, settings, in_full=call.flag("rights"))
            for member in listed
            if member.is_in or not call.flag("members")
        ]

    def _listed(self) -> list[Member]:
        """List the other machines without forgotten ones."""
        return [member for member in self.replica.members() if not self.forgotten.hides(member)]

    async def forget(self, call: Call) -> object:
        """Remove gone and expelled machines, named ones or all, from the lists of all machines of this owner."""
        listed = self._listed()
        names = call.texts("nodes", count_max=64, bytes_max=256)
        found = (
            [member for member in listed if member.state in GONE]
            if call.flag("gone")
            else [find_gone(name, listed) for name in names]
        )
        await self.forgotten.forget(found)
        return [{"node": base32(member.node), "name": member.name, "state": member.state} for member in found]

    def _peer(self, member: Member, now: Now, settings: RightSettings, *, in_full: bool) -> replies.Peer:
        held = self.overlay.links.get(member.node)
        seen_s = None if member.last_seen_ms is None else max(0, (now.wall_ms - member.last_seen_ms) // 1000)
        answers = explain(self.replica.me, member, settings)
        row: replies.Peer = {
            "node": base32(member.node),
            "name": member.name,
            "fingerprint": fingerprint_text(member.public_key),
            "owner": member.owner_name,
            "mine": member.mine,
            "roles": sorted(member.roles),
            "state": member.state,
            "link": None if held is None else "direct" if held.is_direct else "circuit",
            "ssh": held is not None and held.link.remote == PIPED,
            "rtt_ms": _rounded(held.link.rtt_ms) if held else None,
            "last_seen_s": seen_s,
            "addresses": list(member.addresses),
            "version": member.version,
            "update": way_to_update(member, self.replica.me) if awaits_update(member) else None,
            "slots": None,
            "slots_used": None,
            "gpus": None,
            "disk_free_mb": None,
            "may": [right for right, answer in answers.items() if answer.word == "yes"],
        }
        rights = [{"right": right, "answer": one.word, "because": one.because} for right, one in answers.items()]
        return row | {"rights": rights} if in_full else row

    async def list_keys(self, call: Call) -> object:
        """Return the mesh and its members, as far as this machine knows them; with ``labels``, also the names that
        people are shown.
        """
        me = self.replica.me
        rows = [
            {
                "node": base32(m.node),
                "name": m.name,
                "owner": m.owner_name,
                "mine": m.mine,
                "roles": sorted(m.roles),
                "state": m.state,
                "expires_at": self._expiry(m),
            }
            for m in (me, *self._listed())
        ]
        if call.flag("labels"):
            self._add_labels(rows)
        return {
            "id": base32(self.node.identity.mesh),
            "created_at": rfc3339(self.replica.members_now.genesis.created_s * 1000),
            "members": rows,
        }

    def _add_labels(self, rows: list[dict[str, Any]]) -> None:
        # Forgotten machines count too, because commands still find them by name.
        labels = machine_labels([self.replica.me, *self.replica.members()])
        by_id = {base32(node): label for node, label in labels.items()}
        for row in rows:
            row["label"] = by_id[row["node"]]

    def _expiry(self, member: Member) -> str | None:
        certified = self.replica.members_now.certificates.get(member.node)
        end_s = None if certified is None else certified.not_after_s
        return rfc3339(None if end_s is None else end_s * 1000)

    async def show_key(self, call: Call) -> object:
        """Return this machine's identity, whose fingerprint people compare."""
        me = self.replica.me
        return {
            "node": base32(me.node),
            "name": me.name,
            "fingerprint": fingerprint_text(me.public_key),
            "owner": me.owner_name,
            "mesh": base32(self.node.identity.mesh),
            "roles": sorted(me.roles),
            "holds_owner_key": self.node.identity.owner is not None,
        }

    async def root_apply(self, call: Call) -> object:
        """Apply a file that the root key has signed."""
        members = self.replica.members_now
        records = read_file_untrusted(
            call.text("file", bytes_max=FILE_BYTES_MAX), self.node.identity.mesh, members.root
        )
        return await apply_records(self.replica, records)

    # The network -----------------------------------------------------------------------------------------------

    async def discover(self, call: Call) -> object:
        """List the nodes that announce themselves on the LAN."""
        if self.discovery is None:
            raise Refused(
                "discovery is off on this machine",
                reason="off",
                hint="start the node without --no-discovery and with the setting discovery true",
            )
        timeout_s = parse_duration_s(call.optional_text("timeout", bytes_max=16) or "3s")
        sightings = await self.discovery.browse(float(min(timeout_s, DISCOVER_S_MAX)))
        rows: list[dict[str, object]] = []
        # A node that crashed did not withdraw its announcement. Only the newest one for its addresses is listed.
        newest: dict[object, Sighting] = {}
        for sighting in sightings:
            newest.setdefault(sighting.addresses or sighting.instance, sighting)
        for sighting in newest.values():
            rows.append(
                {
                    "instance": sighting.instance,
                    "addresses": [host for host, _ in sighting.addresses],
                    "port": sighting.addresses[0][1] if sighting.addresses else None,
                    "known": self._known(sighting.endpoints, sighting.tag),
                }
            )
        return rows

    def _known(self, addresses: list[str], tag: str | None) -> str | None:
        for node, held in self.overlay.links.items():
            member = self.replica.member(node)
            if member is not None and (held.address in addresses or set(member.addresses) & set(addresses)):
                return member.name
        for member in self.replica.members():
            if set(addresses) & {
                *member.addresses,
                *store.addresses(self.node.databases["mesh.db"].reader, member.node),
            }:
                return member.name
        return "member" if self.mesh.handshakes.knows_tag(tag) else None

    async def connect_any(self, call: Call) -> object:
        """Connect to a member at one of several addresses, and return the one that has answered."""
        member = named_other(call, self.replica)
        return (await self.overlay.connect(call.texts("addresses", count_max=ADDRESSES_MAX), member.node)).remote

    async def connect(self, call: Call) -> object:
        """Connect to a member at a given address."""
        member = named_other(call, self.replica)
        endpoint = parse_remote(call.text("address", bytes_max=256))
        try:
            link = await self.overlay.connect([str(endpoint)], member.node)
        except Unreachable as error:
            raise Unreachable(
                f"{title(member)} was not reached: {error.message}",
                hint=denial_hint(error) or error.hint or "check the address, and that hivemesh runs there",
            ) from None
        return {
            "node": base32(link.peer),
            "name": member.name,
            "address": str(endpoint),
            "rtt_ms": _rounded(link.rtt_ms),
        }


def _rounded(rtt_ms: float | None) -> float | None:
    return None if rtt_ms is None else round(rtt_ms, 2)
