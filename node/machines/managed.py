"""Ties the setting ``managed`` to one membership, so that the admins of a later fleet do not inherit it.

The setting belongs to the first fleet that this machine is in while it is on. It is switched off when that membership
ends. A note beside the settings decides, so this also works if the settings file cannot be written.
"""

from __future__ import annotations

import logging
import os
from contextlib import suppress
from dataclasses import asdict, dataclass, replace
from functools import partial

from mesh.base.clock import version_ms
from mesh.base.errors import MeshError, OurFault
from mesh.records.kinds import EXPULSION
from mesh.replica import former_meshes
from node.base import replies
from node.base.config.settings import unset_setting
from node.base.features import Node
from node.base.home.files import NODE_KEY
from node.base.operations.call import Call
from node.base.operations.server import HandlerOf
from node.base.peers.member_changes import MEMBER_CHANGED
from node.base.storage.state_file import Json, StateFile

ENDED = "ended"
"""Stands for a membership that is over, and whose id is unknown."""
DOUBT = (
    "your admin machines have all rights here by the setting managed, which may be left from an earlier fleet; "
    "to keep that: hivemesh config set managed on; to end it: hivemesh config set managed off"
)

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class ManagedNote:
    """The membership for which the setting was given.

    Attributes:
        membership: This machine's first id in that fleet; empty while the setting is off, or waits for a join.
        is_doubtful: Version 0.8.0 has left the setting, perhaps from an earlier fleet.
    """

    membership: str = ""
    is_doubtful: bool = False


class Managed:
    """Keeps the note, and ends the setting."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._live = node.live
        self._file: StateFile[ManagedNote | None] = StateFile(
            f"{node.home.gate_dir}/managed.json", None, _read_note, _fields
        )
        self._note = self._file.state or self._judge_earlier_setting()

    def _judge_earlier_setting(self) -> ManagedNote:
        """Tell what can be told of a setting without a note."""
        node = self._node
        is_new_home = self._live.filled.state is None  # Version 0.8.0 wrote that file at its first start.
        if is_new_home or not self._live.current.managed:
            return ManagedNote()
        edited_s = os.path.getmtime(node.home.config_file)
        if former := former_meshes.load(node.databases["mesh.db"].reader, 0):
            left_s = version_ms(former[-1].record.version) / 1000
            if edited_s < left_s or not self._is_in_fleet():
                return ManagedNote(ENDED)
            return ManagedNote(is_doubtful=True)
        # A removal leaves no trace. `join --managed` edits the file after the join, but so does a no, with `runs`.
        joined_s = os.path.getmtime(os.path.join(node.home.data_dir, NODE_KEY))
        return ManagedNote(is_doubtful=edited_s < joined_s or "runs" in self._live.current.stated)

    def _is_in_fleet(self) -> bool:
        return len(self._node.replica.members_now.certificates) > 1

    async def update_note(self) -> None:
        """Give the setting to the present membership if it has none, and decide whether it applies."""
        replica = self._node.replica
        membership = replica.members_now.certificates[replica.me.node].lineage.hex()
        if not self._live.current.managed:
            self._note = ManagedNote()
        elif not self._note.membership and self._is_in_fleet():
            self._note = replace(self._note, membership=membership)
        self._live.managed_has_ended = self._note.membership not in ("", membership) or not replica.me.is_in
        with suppress(OurFault):  # A node also starts on a full disk.
            await self._file.save(self._note, if_changed=True)

    async def review(self) -> None:
        """Switch the setting off if its membership is over."""
        await self.update_note()
        if self._live.current.managed and self._live.managed_has_ended:
            try:
                await self._live.edit(partial(unset_setting, self._node.home, "managed"))
            except MeshError as error:
                _log.warning("the setting managed has ended with its fleet, but stays in the file: %s", error.message)

    async def run(self) -> None:
        """Follow joins and a removal until cancelled."""
        with self._node.replica.changes({MEMBER_CHANGED, EXPULSION}) as changes:
            while True:
                await self.review()
                await changes.receive()

    async def confirm(self, change: HandlerOf[replies.Changes], call: Call) -> replies.Changes:
        """Take ``config set managed`` as a decision for the present fleet."""
        changes = await change(call)
        if call.args.get("key") == "managed":
            self._note = ManagedNote()
            await self._live.reload()
        return changes

    def warnings(self) -> list[str]:
        """Name a setting that may be left from an earlier fleet."""
        if self._note.is_doubtful and self._live.is_managed():
            return [DOUBT]
        return []


def _read_note(stored: Json) -> ManagedNote:
    return ManagedNote(str(stored["membership"]), bool(stored["is_doubtful"]))


def _fields(note: ManagedNote | None) -> Json:
    assert note is not None
    return asdict(note)
