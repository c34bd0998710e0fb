"""Ties the setting ``managed`` to one membership, so that the admins of a later fleet do not inherit it.

The setting belongs to the first fleet that this machine is in while it is on. It is switched off when that membership
ends. A note beside the settings decides, so this also works if the settings file cannot be written.
"""

from __future__ import annotations

import logging
from contextlib import suppress
from dataclasses import asdict, dataclass, replace
from functools import partial

from mesh.base.errors import MeshError, OurFault
from mesh.records.kinds import EXPULSION
from node.base import replies
from node.base.config.settings import unset_setting
from node.base.features import Feature, Node
from node.base.messages.inbox import PROBLEM
from node.base.operations.call import Call
from node.base.operations.server import HandlerOf
from node.base.peers.member_changes import MEMBER_CHANGED
from node.base.storage.state_file import Json, StateFile
from node.base.system.build import IS_TRIAL
from node.inbox.feature import INBOX
from node.inbox.sources.questions import Question

ENDED = "ended"
"""Stands for a membership that is over, and whose id is unknown."""
DOUBT = (
    "It gave your admin machines all rights here, and may have been left from an earlier fleet.\n"
    "To switch it on again, there: hivemesh config set managed on"
)
_KEY = "doubtful managed"

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class ManagedNote:
    """The membership for which the setting was given.

    Attributes:
        membership: This machine's first id in that fleet; empty while the setting is off, or waits for a join.
        is_doubtful: It was ended since it may be from an earlier fleet, and the person has not seen that yet.
    """

    membership: str = ""
    is_doubtful: bool = False


MANAGED_NOTE: Feature[StateFile[ManagedNote | None]] = Feature("the note of managed", None)


class Managed:
    """Keeps the note, and ends the setting."""

    def __init__(self, node: Node, file: StateFile[ManagedNote | None]) -> None:
        self._node = node
        self._live = node.live
        self._file = file
        self._note = file.state or ManagedNote()

    def _is_in_fleet(self) -> bool:
        return len(self._node.replica.members_now.certificates) > 1

    async def update_note(self) -> None:
        """Give the setting to the present membership if it has none, and decide whether it applies."""
        replica = self._node.replica
        membership = replica.members_now.certificates[replica.me.node].lineage.hex()
        if not self._live.current.managed:
            self._note = replace(self._note, membership="")
        elif not self._note.membership and self._is_in_fleet():
            self._note = replace(self._note, membership=membership)
        self._live.managed_has_ended = self._note.membership not in ("", membership) or not replica.me.is_in
        if IS_TRIAL:  # The old version must find its consent if the update is taken back.
            return
        with suppress(OurFault):  # A node also starts on a full disk.
            await self._file.save(self._note, if_changed=True)

    async def review(self) -> None:
        """Switch the setting off if its membership is over."""
        await self.update_note()
        if self._live.current.managed and self._live.managed_has_ended and not IS_TRIAL:
            try:
                await self._live.edit(partial(unset_setting, self._node.home, "managed"))
            except MeshError as error:
                _log.warning("the setting managed has ended with its fleet, but stays in the file: %s", error.message)

    async def run(self) -> None:
        """Follow joins and a removal until cancelled."""
        with self._node.replica.changes({MEMBER_CHANGED, EXPULSION}) as changes:
            while True:
                await self.review()
                if self._note.is_doubtful:
                    what = "the setting managed was switched off"
                    question = Question(_KEY, PROBLEM, what, DOUBT, self._dismiss, ("ok",))
                    await self._node.get(INBOX).questions.ask_person(question)
                await changes.receive()

    async def confirm(self, change: HandlerOf[replies.Changes], call: Call) -> replies.Changes:
        """Take ``config set managed`` as a decision for the present fleet."""
        changes = await change(call)
        if call.args.get("key") == "managed":
            self._note = ManagedNote()
            self._node.get(INBOX).questions.withdraw(_KEY)
            await self._live.reload()
        return changes

    async def _dismiss(self, option: str, words: str) -> str:
        self._note = replace(self._note, is_doubtful=False)
        await self.update_note()
        return "noted"


def open_note(node: Node) -> StateFile[ManagedNote | None]:
    """Read the note; None if it was never written."""
    return StateFile(f"{node.home.gate_dir}/managed.json", None, _read_note, _fields)


def _read_note(stored: Json) -> ManagedNote:
    return ManagedNote(str(stored["membership"]), bool(stored["is_doubtful"]))


def _fields(note: ManagedNote | None) -> Json:
    assert note is not None
    return asdict(note)
