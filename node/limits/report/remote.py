"""Requests for the attendance and the report items of the owner's other machines."""

from __future__ import annotations

from mesh.base.codec import Struct
from mesh.base.errors import PeerFault
from mesh.base.ports import Channels, Member
from node.base.messages.report import ITEMS_MAX, REPORT_MESSAGES, Attendance, ReportEnd, ReportItem, ReportRequest
from node.base.peers.asking import open_conversation
from node.base.peers.purposes import PURPOSE_REPORT


async def ask_machine(channels: Channels, request: ReportRequest, member: Member) -> list[Struct]:
    """Return the whole answer of a machine; raises ``Unreachable`` or ``PeerFault``."""
    found: list[Struct] = []
    async with open_conversation(channels, member.node, PURPOSE_REPORT, REPORT_MESSAGES, request) as conversation:
        async for message in conversation:
            if isinstance(message, Attendance if request.since_ms is None else ReportEnd):
                return [*found, message]
            if not isinstance(message, ReportItem) or len(found) == ITEMS_MAX:
                break
            found.append(message)
    raise PeerFault("its answer is invalid")
