"""Connects whole conversations and skills to the node; their code is loaded at the first use."""

from __future__ import annotations

from typing import TYPE_CHECKING

from mesh.base.ports import Incoming
from node.api.coordination.parts import CoordinationParts, Lazy
from node.control.call import Call
from node.messages.purposes import PURPOSE_RECORD
from node.tasks.state.channels import serve_channels

if TYPE_CHECKING:
    from node.api.record.assembly import Assembly

CHANNELS_MAX = 8
"""Requests of other machines that are served at once; the next one is closed as busy."""


def start_record(parts: CoordinationParts) -> None:
    """Add the handlers of their operations and of their channel."""
    lazy: Lazy[Assembly] = Lazy("node.api.record.assembly", parts)
    node = parts.operate.node

    async def handle(call: Call) -> object:
        return await (await lazy.load()).verbs[call.verb](call)

    async def serve(incoming: Incoming) -> None:
        await (await lazy.load()).serve(incoming)

    parts.operate.verbs.update(dict.fromkeys(("session.conversation", "skills.list", "skills.show", "skills.install"), handle))
    parts.nursery.keep_running("conversations and skills", serve_channels, node.channels.incoming(range(PURPOSE_RECORD, PURPOSE_RECORD + 1)), node.replica, serve, CHANNELS_MAX)
