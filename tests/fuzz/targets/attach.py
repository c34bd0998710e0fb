"""The targets of attach."""

from __future__ import annotations

import re
from contextlib import suppress

from node.base.messages.attach import ATTACH_MESSAGES, MESSAGE_BYTES_MAX, Enter, Keys, Output
from node.cli.commands.terminal.output_filter import OutputFilter, styled_text_untrusted
from node.terminals.attach.copies import last_copy_untrusted
from node.terminals.attach.scrollback import Scrollback, parse_capture_untrusted
from node.terminals.tmux import TmuxFailed
from tests.fuzz.target import Target
from tests.support.fakes.sequences import ALLOWED, FORBIDDEN

_DANGEROUS = re.compile(r"[\x05\x80-\x9f]|\x1b[PX^_kZc]|\x1b\](?!2;)|\x1b\[[?>=]?[0-9;$]*[cnpxyi]")
_LINK = re.compile(rb"\x1b\]8;(?:id=[\w-]+)?;(?i:https?://[!-~]+)?\x1b\\")
_COPY = re.compile(rb"\x1b\]52;c;[A-Za-z0-9+/=]+\x07")
_OUTPUT = (
    b"".join(ALLOWED),
    b"".join(FORBIDDEN[::8]),
    b"\x1b]0;title\x07",
    b"\x1b]8;id=a;https://a.invalid/b\x1b\\c\x1b]8;;\x07\x1b]52;c;YQ==\x07",
)


def filter_output(data: bytes) -> None:
    for more in (False, True):
        one = OutputFilter()
        one.links = one.copies = more
        passed = one.take_untrusted(data[: len(data) // 2]) + one.take_untrusted(data[len(data) // 2 :])
        assert not _DANGEROUS.search((_COPY.sub(b"", _LINK.sub(b"", passed)) if more else passed).decode())


def filter_scrollback(data: bytes) -> None:
    assert b"\x1b" not in re.sub(rb"\x1b\[[0-9;:]*m", b"", _LINK.sub(b"", styled_text_untrusted(data)))


def read_history(data: bytes) -> None:
    with suppress(TmuxFailed):
        assert Scrollback(0).advance(parse_capture_untrusted(data, 200), whole=True) is not None


ATTACH: dict[str, Target] = {
    "node.cli.commands.terminal.output_filter.OutputFilter.take_untrusted": Target(filter_output, _OUTPUT),
    "node.cli.commands.terminal.output_filter.styled_text_untrusted": Target(filter_scrollback, _OUTPUT),
    "node.terminals.attach.copies.last_copy_untrusted": Target(last_copy_untrusted, _OUTPUT),
    "node.terminals.attach.scrollback.parse_capture_untrusted": Target(
        read_history, (b"3 2 9 1\nab\n\x1b[1mc \n\nab\x1b[1mc \n\n",)
    ),
    "mesh.base.codec.Registry.decode_untrusted attach": Target(
        lambda data: ATTACH_MESSAGES.decode_untrusted(data, bytes_max=MESSAGE_BYTES_MAX),
        tuple(
            map(
                ATTACH_MESSAGES.encode,
                (Enter("a", "attach", 80, 24, True), Keys(1, 2, 0, b"\r", True), Output(1, 2, b"text")),
            )
        ),
    ),
}
