"""Requests about roles to the owner's other machines, and their answers."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence

from mesh.base.errors import MeshError, PeerFault
from mesh.base.ports import Channels, Incoming, Member
from mesh.base.printable import one_line
from node.base.agents.transcript import encodable, fit
from node.base.messages.roles import FOLDER_BYTES_MAX, ROLE_MESSAGES, BindingRow, RoleRefusal, RoleRequest
from node.base.peers.asking import open_request, remote_error
from node.base.peers.channels import Conversation
from node.base.peers.purposes import PURPOSE_ROLES
from node.coordination.roles.address import is_role
from node.coordination.roles.bindings import BINDINGS_MAX, Binding

ANSWER_S = PURPOSE_ROLES.serve_s
"""Time limit for a request; after that the machine counts as unreachable."""
MESSAGE_BYTES_MAX = 4_096


async def ask_machine(channels: Channels, member: Member, request: RoleRequest) -> list[Binding]:
    """Send a request to another machine, and return the bindings of its answer.

    Raises:
        Unreachable: The machine is away, or does not answer.
        Refused: It refuses.
        Usage: The request was a mistake there.
        PeerFault: Its answer is invalid.
    """
    found: list[Binding] = []
    async with open_request(
        channels, member, PURPOSE_ROLES, ROLE_MESSAGES, request, wait_s=ANSWER_S, bytes_max=MESSAGE_BYTES_MAX
    ) as conversation:
        async for row in conversation:
            if isinstance(row, RoleRefusal):
                raise remote_error(one_line(row.reason, 32) or "refused", f"{member.label}: {one_line(row.text, 600)}")
            if not isinstance(row, BindingRow) or not is_role(row.role) or len(found) == BINDINGS_MAX:
                raise PeerFault(f"{member.label} sent an invalid answer about roles")
            texts = (one_line(text, FOLDER_BYTES_MAX) for text in (row.agent, row.session, row.folder))
            found.append(Binding(row.role, one_line(row.project, 128), row.since_ms, *texts))
    return found


async def answer_request(incoming: Incoming, answer: Callable[[RoleRequest], Awaitable[Sequence[Binding]]]) -> None:
    """Answer one request; the table of purposes admits only the owner's machines."""
    request = ROLE_MESSAGES.decode_untrusted(incoming.request, bytes_max=MESSAGE_BYTES_MAX)
    if not isinstance(request, RoleRequest):
        raise PeerFault("the message is no request about roles")
    try:
        replies: Sequence[BindingRow | RoleRefusal] = [_row(one) for one in await answer(request)]
    except MeshError as fault:
        replies = [RoleRefusal(fault.cause, fit(encodable(fault.message), 600))]
    await Conversation(incoming.channel, ROLE_MESSAGES).send(*replies)


def _row(binding: Binding) -> BindingRow:
    folder = fit(encodable(binding.folder), FOLDER_BYTES_MAX)
    return BindingRow(binding.role, binding.project, binding.since_ms, binding.agent, fit(binding.session, 128), folder)
