"""The targets of orders for terminals and of their records."""

from __future__ import annotations

from mesh.base.codec import decode_untrusted, encode
from mesh.base.names import NodeId
from node.base.messages.terminals import TERMINAL_MESSAGES, AccessBody, OrderFailed, TerminalBody, TerminalOrder
from node.terminals.records import terminal_from
from tests.fuzz.target import Target

_BODY = TerminalBody(
    bytes(16),
    "api",
    "shell",
    "running",
    bytes(16),
    "shop",
    "~/shop",
    "",
    "",
    False,
    False,
    False,
    False,
    1,
    0,
    None,
    1,
    2,
)


def _record(data: bytes) -> None:
    terminal = terminal_from(decode_untrusted(TerminalBody, data, bytes_max=1024), NodeId(bytes(16)))
    assert "\x1b" not in "".join(
        (
            terminal.name,
            terminal.agent,
            terminal.state,
            terminal.project,
            terminal.cwd,
            terminal.branch,
            terminal.session,
        )
    )


TERMINALS: dict[str, Target] = {
    "mesh.base.codec.Registry.decode_untrusted terminals": Target(
        lambda data: TERMINAL_MESSAGES.decode_untrusted(data, bytes_max=1 << 16),
        (
            TERMINAL_MESSAGES.encode(TerminalOrder(bytes(16), "rename", "api")),
            TERMINAL_MESSAGES.encode(OrderFailed("usage", "no")),
        ),
    ),
    "mesh.base.codec.decode_untrusted terminal": Target(_record, (encode(_BODY),)),
    "mesh.base.codec.decode_untrusted access": Target(
        lambda data: decode_untrusted(AccessBody, data, bytes_max=1024),
        (encode(AccessBody("ask", (bytes(16),), False)),),
    ),
}
