"""The targets of roles: names, addresses, and the messages of other machines."""

from __future__ import annotations

from node.base.messages.roles import ROLE_MESSAGES, AskBindings, BindingRow, BindOrder, FreeOrder, RoleRefusal
from node.coordination.roles.address import RESERVED, Holder, is_role, parse_role_untrusted, resolve_untrusted
from node.coordination.roles.orders import MESSAGE_BYTES_MAX
from tests.fuzz.target import Target

_SESSIONS = [
    Holder("a", "mini", "claude", "0a1b2c3d-0000", "shop", role="impl"),
    Holder("a", "mini", "codex", "0a1b9999-0000", "blog", role="impl"),
]
_MESSAGES = (
    AskBindings(),
    BindOrder("impl", "shop", "0a1b"),
    FreeOrder("impl", "shop"),
    BindingRow("impl", "shop", 1, "", "", "/shop"),
    RoleRefusal("reserved", "no"),
)


def _role(data: bytes) -> None:
    address = parse_role_untrusted(data.decode(errors="surrogateescape"))
    assert is_role(address.role)
    assert str(address).isprintable()


def _address(data: bytes) -> None:
    address = resolve_untrusted(data.decode(errors="surrogateescape"), _SESSIONS, "shop")
    assert address.reserved or address.role not in RESERVED
    assert bool(address.role) != (address.session in [one.session for one in _SESSIONS])


ROLE_TARGETS: dict[str, Target] = {
    "node.coordination.roles.address.parse_role_untrusted": Target(_role, (b"impl", b"Impl@shop")),
    "node.coordination.roles.address.resolve_untrusted": Target(_address, (b"impl", b"0a1b2", b"docs@blog", b"person")),
    "mesh.base.codec.Registry.decode_untrusted roles": Target(
        lambda data: ROLE_MESSAGES.decode_untrusted(data, bytes_max=MESSAGE_BYTES_MAX),
        tuple(map(ROLE_MESSAGES.encode, _MESSAGES)),
    ),
}
