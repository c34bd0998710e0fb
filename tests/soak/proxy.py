"""A TCP proxy in front of a node's port, so that a soak can cut the node's links."""

from __future__ import annotations

import select
import socket
import threading
from contextlib import suppress
from typing import Literal

State = Literal["open", "reset", "silent"]
_LOOK_S = 1.0


class Proxy:
    """Passes connections on to a port of the loopback interface.

    Attributes:
        state: ``reset`` closes all connections, new ones too; ``silent`` keeps them and passes nothing on.
    """

    def __init__(self, target_port: int) -> None:
        self.state: State = "open"
        self._target_port = target_port
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.port: int = self._listener.getsockname()[1]
        self._closed = threading.Event()
        self._threads = [threading.Thread(target=self._accept, daemon=True)]
        self._threads[0].start()

    def close(self) -> None:
        self._closed.set()
        self._threads[0].join()
        for thread in self._threads:
            thread.join()
        self._listener.close()

    def _accept(self) -> None:
        while not self._closed.is_set():
            if select.select([self._listener], [], [], _LOOK_S)[0]:
                thread = threading.Thread(target=self._carry, args=(self._listener.accept()[0],), daemon=True)
                self._threads[1:] = [*(one for one in self._threads[1:] if one.is_alive()), thread]
                thread.start()

    def _carry(self, near: socket.socket) -> None:
        with near, socket.socket() as far, suppress(OSError):
            if self.state == "reset":
                return
            far.connect(("127.0.0.1", self._target_port))
            for end in (near, far):
                end.settimeout(60)
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while True:
                ready = select.select([near, far], [], [], _LOOK_S)[0]
                while self.state == "silent" and not self._closed.wait(_LOOK_S):
                    pass
                if self._closed.is_set() or self.state != "open":
                    return
                for source in ready:
                    if not (data := source.recv(1 << 16)):
                        return
                    (far if source is near else near).sendall(data)
