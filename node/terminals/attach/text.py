"""Types a text into a pane, for ``terminal type`` and for pastes: in pieces that the program keeps up with, each
through the guard.
"""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable, Iterator
from contextlib import suppress
from dataclasses import replace
from functools import partial

import trio

from mesh.base.errors import MeshError, PeerFault, Refused, Unreachable
from node.base.messages.attach import PIECE_BYTES_MAX, Closed, Output, Submit, Text
from node.base.system.late_keys import (
    DRAW_MS,
    DROPS,
    KEYS_BYTES_MAX,
    TEXT_BYTES_MAX,
    KeySender,
    Stamp,
    steady_ms,
    without_paste_markers,
)
from node.terminals.attach.wire import ANSWER_S, Wire, error_of
from node.terminals.host.drafts_and_background import TRUST, read_dialog, read_input_box
from node.terminals.keystroke_guard import LINE_BYTES_MAX, LOOK_S, UNREAD_BYTES_MAX, Keyboard
from node.terminals.tmux import Pane

PASTE_PIECE_BYTES = UNREAD_BYTES_MAX * 2 // 3
ENTER_PAUSE_S = 0.15
"""Time between a text and its Enter; agents take an Enter that follows sooner for part of a paste."""
READ_S = 1.0
"""Longest wait for the program to read a text before its Enter is sent."""
ECHO_S = 3.0
"""Longest further wait for an agent to show that text in its input box."""
DRAWN_S = 10.0
"""Longest wait for a new agent to show its input box or a dialog, before a message is typed."""
_OFFER = "Make auto mode your default"
"""Words of a dialog that Claude Code withdraws when something is typed; Enter would accept it."""
_BUFFER = "hivemesh-type"
_LOOK = "look at the terminal before you repeat it"
_CONTROL = re.compile(rb"[\x00-\x08\x0b\x0c\x0e-\x1f\x7f]")
_LINE_END = re.compile(rb"\r\n?|\n")


def pieces(text: bytes, bytes_max: int) -> Iterator[bytes]:
    """Split a text between its characters."""
    start = 0
    while start < len(text):
        end = min(start + bytes_max, len(text))
        end = next(
            (at for at in range(end, max(start, end - 4), -1) if at == len(text) or text[at] & 0xC0 != 0x80), end
        )
        yield text[start:end]
        start = end


async def feed(
    keyboard: Keyboard, stamp: Stamp, text: bytes, write: Callable[[bytes], Awaitable[None]], piece_bytes: int
) -> tuple[int, str]:
    """Write a text. Its start must be in time; the rest follows for as long as the program reads and shows no prompt.

    Returns:
        The number of bytes written, and the reason why the rest was dropped or an empty text.
    """
    if keyboard.reads_lines() and max(map(len, _LINE_END.split(text))) > LINE_BYTES_MAX:
        return 0, keyboard.refuse("long")
    written = 0
    for piece in pieces(text, piece_bytes):
        if reason := await keyboard.admit(stamp, piece):
            return written, reason
        await write(piece)
        written += len(piece)
        stamp = stamp._replace(typed_ms=steady_ms())
    return written, ""


async def serve_text(wire: Wire, pane: Pane, keyboard: Keyboard, *, new_agent: bool) -> None:
    """Receive the text of ``type`` and type it; with ``new_agent`` the terminal's agent has no session yet.

    Raises:
        MeshError: It was not typed, or only in part.
    """
    await wire.send(Output(steady_ms(), 0, b""))
    text, submit = await _receive_text(wire)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(_wait_end, wire)
        text, check = without_paste_markers(text), None
        # One key, arrow keys or Enter alone are meant for whatever the screen shows; a line of words is not.
        if (submit.enter or text.endswith((b"\n", b"\r"))) and len(text.rstrip()) > 1 and not _CONTROL.search(text):
            check = partial(_refuse_at_start_dialog, pane, keyboard, new_agent=new_agent)
            if new_agent:
                submit = replace(submit, typed_ms=submit.typed_ms + await _wait_drawn(pane))
            await check(is_typed=False)
        await _type(pane, keyboard, text, submit, check=check)
        nursery.cancel_scope.cancel()


async def _wait_drawn(pane: Pane) -> int:
    """Wait until an agent shows its input box or a dialog; returns the milliseconds that this took."""
    began_ms = steady_ms()
    with trio.move_on_after(DRAWN_S):
        while not (await read_input_box(pane) or await read_dialog(pane)):  # noqa: ASYNC110 - a picture has no event
            await trio.sleep(ENTER_PAUSE_S)
    return steady_ms() - began_ms


async def _refuse_at_start_dialog(pane: Pane, keyboard: Keyboard, *, new_agent: bool, is_typed: bool) -> None:
    """Refuse at a menu of a new agent, and at any agent's question of trust; no hook tells the guard of these."""
    if keyboard.reads_lines():
        return
    dialog = None
    with suppress(MeshError), trio.move_on_after(ECHO_S):  # The typing reports a fault of tmux.
        while (dialog := await read_dialog(pane)) and _OFFER in dialog.text:
            if not is_typed:
                return
            await trio.sleep(ENTER_PAUSE_S)
    if dialog and dialog.choices and (new_agent or _OFFER in dialog.text or TRUST.search(dialog.shown())):
        what = "Enter was not typed" if is_typed else "nothing was typed"
        raise Refused(f"{what}: the agent shows a dialog", reason="prompt", hint="answer it first: hivemesh inbox")


async def type_keys(pane: Pane, keyboard: Keyboard, text: bytes, *, as_paste: bool = False) -> None:
    """Type a text of the node's own; a line break at its end is Enter.

    Raises:
        MeshError: It was not typed, or only in part.
    """
    await _type(pane, keyboard, text, Submit(steady_ms(), steady_ms(), 0, enter=False), as_paste=as_paste)


async def _receive_text(wire: Wire) -> tuple[bytes, Submit]:
    text = bytearray()
    while True:
        message = None
        with trio.move_on_after(ANSWER_S):
            message = await wire.receive()
        if isinstance(message, Submit):
            return bytes(text), message
        if not isinstance(message, Text) or len(text) + len(message.data) > TEXT_BYTES_MAX:
            raise PeerFault("the text to type is too long or incomplete")
        text += message.data


async def _wait_end(wire: Wire) -> None:
    await wire.receive()
    raise PeerFault("a message followed the text to type")


async def _type(
    pane: Pane,
    keyboard: Keyboard,
    text: bytes,
    submit: Submit,
    *,
    as_paste: bool = False,
    check: Callable[..., Awaitable[None]] | None = None,
) -> None:
    enter = submit.enter or text.endswith((b"\n", b"\r"))
    text = _LINE_END.sub(b"\r", text).removesuffix(b"\r")
    as_paste = not _CONTROL.search(text) and (as_paste or b"\r" in text or len(text) > KEYS_BYTES_MAX)
    if keyboard.prompt_ms is not None and keyboard.prompt_ms <= submit.seen_ms:
        await trio.sleep(max(0, keyboard.prompt_ms + DRAW_MS + 1 - steady_ms()) / 1000)
    # The command may be the answer to a prompt that is older than it.
    stamp = Stamp(submit.typed_ms, submit.seen_ms + DRAW_MS, 0)
    press = partial(_press, pane)
    written, reason = await feed(
        keyboard, stamp, text, *((partial(_paste, pane), PASTE_PIECE_BYTES) if as_paste else (press, KEYS_BYTES_MAX))
    )
    if enter and not reason:
        if text:
            await _wait_taken(pane, keyboard, text, as_paste=as_paste)
            if check is not None:  # Codex shows an input box for a moment before its first dialog.
                await check(is_typed=True)
            stamp = stamp._replace(typed_ms=steady_ms())
        reason = (await feed(keyboard, stamp, b"\r", press, 1))[1]
    if reason:
        what = (
            "nothing was typed"
            if not written
            else "Enter was not typed"
            if written == len(text)
            else f"typing stopped after {written} of {len(text)} bytes"
        )
        reason = "prompt" if reason == "behind" and (keyboard.prompt_ms or 0) > submit.seen_ms else reason
        raise Refused(f"{what}: {DROPS[reason].replace('they took', 'the keys took')}", reason=reason, hint=_LOOK)


async def _press(pane: Pane, keys: bytes) -> None:
    await _run_in_time(pane, f"copy-mode -q -t {pane.id} ; send-keys -H -t {pane.id} {keys.hex(' ')}")


async def _paste(pane: Pane, text: bytes) -> None:
    """Paste a text, with markers if the program has asked for them."""
    escaped = "".join(f"\\{byte:03o}" for byte in text)
    await _run_in_time(pane, f'set-buffer -b {_BUFFER} -- "{escaped}" ; paste-buffer -drp -b {_BUFFER} -t {pane.id}')


async def _run_in_time(pane: Pane, commands: str) -> None:
    if reason := await pane.write(commands):
        raise Refused(
            f"typing stopped: {'tmux took more than 2 s' if reason == 'late' else DROPS[reason]}",
            reason=reason,
            hint=_LOOK,
        )


async def _wait_taken(pane: Pane, keyboard: Keyboard, text: bytes, *, as_paste: bool) -> None:
    if keyboard.reads_lines():
        return
    with trio.move_on_after(READ_S):
        await trio.sleep(LOOK_S)
        while keyboard.unread():  # noqa: ASYNC110 - the kernel has no event for it
            await trio.sleep(LOOK_S)
    if not as_paste and len(text) > 1 and not _CONTROL.search(text):
        # Codex takes a burst of keys for a paste, until 120 ms after it has handled them. If it is busy, that is long
        # after it has read them.
        typed = text.decode(errors="replace")
        with trio.move_on_after(ECHO_S), suppress(MeshError):
            while (box := await read_input_box(pane)) and not box.shows_end_of(typed):  # noqa: ASYNC110 - no event
                await trio.sleep(ENTER_PAUSE_S)
    await trio.sleep(ENTER_PAUSE_S)


async def send_text(wire: Wire, text: bytes, started_ms: int, *, enter: bool) -> None:
    """Have the terminal's machine type a text; ``started_ms`` is when the command started, by this machine's steady
    clock.

    Raises:
        MeshError: It was not typed, or only in part.
    """
    sender, reply = KeySender(), None
    try:
        with trio.move_on_after(ANSWER_S):
            reply = await wire.receive()
        if isinstance(reply, Output):
            sender.heard(reply.at_ms, steady_ms())
            with suppress(Unreachable):  # The last message from there may explain why.
                for start in range(0, len(text), PIECE_BYTES_MAX):
                    await wire.send(Text(text[start : start + PIECE_BYTES_MAX]))
                await wire.send(Submit(sender.remote_ms(steady_ms()), sender.remote_ms(started_ms), 0, enter))
            reply = await wire.receive()
    except Unreachable:
        reply = None
    if not isinstance(reply, Closed):
        raise Unreachable("the link was lost, and the text may have been typed", hint=_LOOK)
    if reply.reason != "done":
        raise error_of(reply)
