"""The targets of ``init`` and ``say``: Codex's settings and replies, the receipts, and the messages between
machines.
"""

from __future__ import annotations

from mesh.base.errors import Usage
from mesh.base.ports import CHANNEL_MESSAGE_BYTES_MAX
from node.base.agents.codex.registration import digest_of, with_plugin, without_plugin
from node.base.agents.codex.server import parse_reply_untrusted
from node.base.messages.say import SAY_MESSAGES, MessageState, MessageStates, Say
from node.base.system.toml import parse_toml_untrusted
from node.hooks.plugins.receipts import Receipt, encode_receipts, parse_receipts_untrusted
from tests.fuzz.target import Target


def add_and_remove(data: bytes) -> None:
    assert without_plugin(with_plugin(data, "/x"), digest_of(data)) == data


def parse_or_refuse(data: bytes) -> None:
    try:
        parse_toml_untrusted(data.decode())
    except ValueError as error:
        raise Usage(str(error)) from None


STATE = MessageState("abc", "claude", "s", "shop", "go on", "mini", 1, "queued", "")
PLUGINS = {
    "node.base.agents.codex.registration.parse_config_untrusted": Target(
        add_and_remove,
        (b'# mine\nmodel = "x"\nnote = """\n[a]\n"""\n\n[hooks.state]\n\n[plugins."a@b"]\r\nenabled = true',),
    ),
    "node.base.system.toml.parse_toml_untrusted": Target(
        parse_or_refuse, (b'a = {\n b = "\\e",\n}\n[[c.d]]\ne = 10:15\n[f]\ng.h = [1.5, 0x1, 2027-01-01]\n',)
    ),
    "node.base.agents.codex.server.parse_reply_untrusted": Target(
        lambda data: parse_reply_untrusted(data, 1), (b'{"id":1,"result":{}}',)
    ),
    "node.hooks.plugins.receipts.parse_receipts_untrusted": Target(
        parse_receipts_untrusted, (encode_receipts([Receipt("codex", "/a", 1, "1", ["hivemesh/b"], ["/a"])]),)
    ),
    "mesh.base.codec.Registry.decode_untrusted say": Target(
        lambda data: SAY_MESSAGES.decode_untrusted(data, bytes_max=CHANNEL_MESSAGE_BYTES_MAX),
        (SAY_MESSAGES.encode(Say("claude", "s", "go on")), SAY_MESSAGES.encode(MessageStates((STATE,)))),
    ),
}
