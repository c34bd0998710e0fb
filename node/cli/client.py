"""Client of the control socket: calls an operation of the running node."""

from __future__ import annotations

import _socket
import errno
import io
import json
import os

from mesh.base.errors import MeshError, NotRunning, OurFault, Refused
from node.base.home.paths import control_address
from node.base.operations.protocol import ANSWER_LINE_BYTES_MAX, DATA_BYTES_MAX, VERSION, peer_of

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping
    from types import TracebackType
    from typing import Any, Generic, Self

    from _typeshed import WriteableBuffer

    from node.base.home.paths import Home
    from node.base.replies import Name, Reply
else:  # Loading typing would slow every command.
    Reply = None
    Generic = {Reply: object}

ANSWER_S = 60.0
"""Seconds that a command waits for the next line of an answer; then it fails."""


class NodeError(MeshError):
    """An error that the node returned; the command reports it unchanged.

    Args:
        kind: The kind of the error, from the node.
        exit_code: Exit code of the command.
        reason: Fixed word for scripts, or empty.
    """

    def __init__(
        self, message: str, *, kind: str, hint: str, exit_code: int, reason: str = "", question: object = None
    ) -> None:
        super().__init__(message, hint=hint, reason=reason)
        self.question = question
        self.kind = kind  # type: ignore[misc]  # a class variable elsewhere; here it comes from the node
        self.exit_code = exit_code


class NodeGone(OurFault):
    """The node closed the connection before it answered."""


class _SocketReader(io.RawIOBase):
    """Bytes that arrive on a socket. ``socket.makefile`` has the same, but loading :mod:`socket` takes a tenth of a
    short command's time.
    """

    def __init__(self, connection: _socket.socket) -> None:
        self._socket = connection
        self.before_read: Callable[[int], None] | None = None

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: WriteableBuffer) -> int:
        if self.before_read is not None:
            self.before_read(self._socket.fileno())
        return self._socket.recv_into(buffer)


class Conversation(Generic[Reply]):
    """One request to the node, its events and its result; with ``sends_later`` its data follows by :meth:`send`."""

    def __init__(
        self,
        home: Home,
        operation: Name[Reply],
        args: Mapping[str, object],
        timeout_s: float | None,
        data: bytes | None = None,
        *,
        sends_later: bool = False,
    ) -> None:
        self._socket = connect(home)
        self._socket.settimeout(timeout_s)
        self._reader = _SocketReader(self._socket)
        self._file = io.BufferedReader(self._reader, 1 << 16)
        self.result: Reply = None  # type: ignore[assignment]  # until the events have been read
        try:
            self._socket.sendall(request_line(operation, args, has_data=sends_later or data is not None))
            if data is not None:
                for piece in (*(data[at : at + DATA_BYTES_MAX] for at in range(0, len(data), DATA_BYTES_MAX)), b""):
                    self._socket.sendall(len(piece).to_bytes(4, "big") + piece)
        except OSError:
            # The node may have refused the request before it read all of it; its answer has the reason.
            return

    def events(self) -> Iterator[tuple[dict[str, Any], bytes]]:
        """Read events until the result arrives, which is then in ``result``.

        Yields:
            Each event and the raw bytes that follow it, empty for most events.

        Raises:
            NodeError: The node returned an error.
            NodeGone: The node closed the connection.
            OurFault: The node does not answer, or its answer is invalid.
        """
        while True:
            try:
                line = self._file.readline(ANSWER_LINE_BYTES_MAX)
                if not line.endswith(b"\n"):
                    raise _gone()
                answer = json.loads(line)
                if "result" in answer:
                    self.result = answer["result"]
                    return
                if "error" in answer:
                    raise answered(answer["error"])
                event = answer["event"]
                count = event.get("bytes", 0) if event.get("kind") == "output" else 0
                yield event, self._file.read(count) if count else b""
            except ConnectionError:
                raise _gone() from None
            except TimeoutError:
                raise OurFault("the node does not answer", hint="check it: hivemesh doctor") from None
            except (ValueError, KeyError, TypeError, AttributeError):
                raise OurFault(
                    "the node's answer is invalid", hint="restart the node: hivemesh down, then hivemesh up -d"
                ) from None

    def while_waiting(self, work: Callable[[int], None]) -> None:
        """Have a function called with the socket's descriptor whenever all received events have been read."""
        self._reader.before_read = work

    def send(self, piece: bytes) -> None:
        """Send one piece of data; a closed connection is reported by ``events``, not here."""
        try:
            self._socket.sendall(len(piece).to_bytes(4, "big") + piece)
        except OSError:
            return

    def fileno(self) -> int:
        """Return the socket's descriptor, for an operation that takes the connection over."""
        return self._socket.fileno()

    def signal(self, text: str) -> None:
        """Send a signal to the running operation; a closed connection is reported by ``events``, not here."""
        try:
            self._socket.sendall(json.dumps({"signal": text}).encode() + b"\n")
        except OSError:
            return

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._file.close()
        self._socket.close()


def call(
    home: Home,
    operation: Name[Reply],
    args: Mapping[str, object] | None = None,
    *,
    timeout_s: float | None = ANSWER_S,
    on_event: Callable[[Mapping[str, object]], None] | None = None,
    data: bytes | None = None,
) -> Reply:
    """Call an operation of the node and wait for its result.

    Args:
        home: Home of the node.
        operation: Name of the operation.
        args: Its arguments.
        timeout_s: Longest wait for the next line of the answer; None waits for ever.
        on_event: Called with each event before the result.
        data: Sent after the request, for an operation that reads more than a request holds.

    Returns:
        The result.

    Raises:
        NotRunning: No node runs on this home.
        Refused: The socket belongs to another user.
        NodeError: The node returned an error.
        OurFault: The node closed the connection or does not answer.
    """
    with Conversation(home, operation, args or {}, timeout_s, data) as conversation:
        for event, _ in conversation.events():
            if on_event is not None:
                on_event(event)
        return conversation.result


def stream(home: Home, operation: Name[Reply], args: Mapping[str, object]) -> Conversation[Reply]:
    """Call an operation that sends events: iterate ``events()``, then read ``result``. The return value is a context
    manager.

    Args:
        home: Home of the node.
        operation: Name of the operation.
        args: Its arguments.

    Raises:
        NotRunning: No node runs on this home.
        Refused: The socket belongs to another user.
    """
    return Conversation(home, operation, args, None)


def request_line(operation: Name[Reply], args: Mapping[str, object], *, has_data: bool) -> bytes:
    """Encode the first line of a connection; with ``has_data``, pieces of data follow it."""
    request = {"v": VERSION, "verb": operation, "args": args, **({"data": True} if has_data else {})}
    return json.dumps(request, separators=(",", ":")).encode() + b"\n"


def _gone() -> NodeGone:
    return NodeGone(
        "the node stopped before it answered",
        hint="see `hivemesh status` and the log (`hivemesh doctor` shows where it is)",
    )


def connect(home: Home) -> _socket.socket:
    """Connect to the control socket of a node.

    Raises:
        NotRunning: No node runs on this home.
        Refused: The socket belongs to another user.
        OurFault: The socket cannot be used.
    """
    address = control_address(home)
    try:
        connection = _socket.socket(_socket.AF_UNIX, _socket.SOCK_STREAM)
    except OSError as error:
        raise _cannot_connect(address, error) from None
    try:
        if not address:
            raise FileNotFoundError(address)
        connection.settimeout(5.0)
        connection.connect(address)
        uid, _ = peer_of(connection)
    except (FileNotFoundError, ConnectionRefusedError, NotADirectoryError):
        connection.close()
        raise NotRunning(
            f"HiveMesh is not running (data folder: {home.data_dir})", hint="to start it: hivemesh up -d"
        ) from None
    except OSError as error:
        connection.close()
        raise _cannot_connect(address, error) from None
    if uid not in (os.getuid(), 0):
        connection.close()
        raise Refused(
            f"{address} belongs to another user; nothing was sent",
            reason="foreign_socket",
            hint="use another home: --home DIR",
        )
    return connection


def answered(found: Mapping[str, object]) -> NodeError:
    """Convert the error object of a reply to an exception."""
    exit_code = found.get("exit")
    return NodeError(
        str(found.get("message", "the node failed")),
        kind=str(found.get("kind", "failed")),
        hint=str(found.get("hint", "")),
        exit_code=exit_code if isinstance(exit_code, int) and 0 < exit_code < 256 else 1,
        reason=str(found.get("reason") or ""),
        question=found.get("question"),
    )


def _cannot_connect(address: str, error: OSError) -> OurFault:
    # A file's permissions give EACCES; the agents' sandboxes answer with EPERM.
    if error.errno != errno.EPERM:
        return OurFault(
            f"the node cannot be reached on {address}: {error.strerror or error}",
            hint="check the permissions of that directory",
        )
    from node.base.agents.registry import all_agents

    titles = [agent.title for agent in all_agents() if any(name.startswith(agent.marks) for name in os.environ)]
    sandbox = f"{titles[-1]}'s sandbox" if titles else "a sandbox"
    return OurFault(
        f"{sandbox} keeps this command from connecting to the node",
        hint="use HiveMesh's tools, or ask to run the command outside the sandbox",
    )
