"""The targets of update."""

from __future__ import annotations

from mesh.base.ports import CHANNEL_MESSAGE_BYTES_MAX
from node.base.messages.update import UPDATE_MESSAGES, UpdateChunk, UpdateOffer, UpdateReply, UpdateReport
from node.base.system.wheel import pack_wheel
from node.machines.update.package import read_wheel_untrusted
from tests.fuzz.target import Target

FILES = {
    "hivemesh/__main__.py": b"",
    "hivemesh/packages/node/__init__.py": b"VERSION = '0.3.0'\n",
    "hivemesh-0.3.0.dist-info/METADATA": (
        b"Requires-Python: >=3.11\nRequires-Dist: trio>=0.31; sys_platform != 'linux'\n"
    ),
}


def read_wheel(data: bytes) -> None:
    for name in read_wheel_untrusted(data).files:
        assert name.startswith("hivemesh")
        assert not any(part.startswith(".") for part in name.split("/"))


UPDATE: dict[str, Target] = {
    "node.machines.update.package.read_wheel_untrusted": Target(
        read_wheel, (pack_wheel("0.3.0", FILES).content,), rounds=300
    ),
    "mesh.base.codec.Registry.decode_untrusted update": Target(
        lambda data: UPDATE_MESSAGES.decode_untrusted(data, bytes_max=CHANNEL_MESSAGE_BYTES_MAX),
        tuple(
            map(
                UPDATE_MESSAGES.encode,
                (
                    UpdateOffer(bytes(16), "0.3.0", "a" * 16, 9, False),
                    UpdateChunk(b"x"),
                    UpdateReply("ready"),
                    UpdateReport(bytes(16), "0.3.0", "failed", "why"),
                ),
            )
        ),
    ),
}
