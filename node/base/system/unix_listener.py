"""Unix sockets in folders whose path is longer than a socket's address may be."""

from __future__ import annotations

import os
import socket
from contextlib import suppress
from pathlib import Path

from node.base.system.processes import LINUX


def listen_in(listener: socket.socket, at: int, name: str, near: Path, queue: int = 8) -> None:
    """Listen under a name in an open folder. The socket gets that name only when it listens, and replaces an older one.

    Args:
        listener: An unbound Unix socket.
        at: Descriptor of the folder.
        name: The name.
        near: A private folder with a short path on the same disk, in which the socket is made on macOS.
        queue: Connections that may wait.

    Raises:
        OSError: The socket cannot be made.
    """
    early = f"/proc/self/fd/{at}/.{name[1:]}" if LINUX else f"{near}/.{os.urandom(4).hex()}"
    with suppress(FileNotFoundError):
        os.unlink(early)
    listener.bind(early)
    listener.listen(queue)
    os.rename(early, name, dst_dir_fd=at)
