"""Records the packages with which a task ended, and sends the list to a requester that does not know its hash."""

from __future__ import annotations

import os
from contextlib import suppress
from posixpath import join

from trio.to_thread import run_sync

from mesh.base.crypto import digest
from mesh.base.names import TaskId
from mesh.base.ports import CHANNEL_MESSAGE_BYTES_MAX, Incoming
from node.base.messages.packages import LIST_BYTES_MAX, PACKAGE_MESSAGES, PackageList, WantPackages
from node.base.peers.channels import expected
from node.base.system.files import opened_folder
from node.base.system.open_at import open_file, read_file
from node.tasks.environment.installers import NODE, PYTHON
from node.tasks.environment.packages import Installed, language_of, pack
from node.tasks.state.context import TaskContext
from node.tasks.state.task import WORKED, Key, Task

_FILE = "packages"
_KEPT_MAX = 32


class PackageSender:
    """Lists the packages of tasks, and reads them again only after a change."""

    def __init__(self, context: TaskContext) -> None:
        self._context = context
        self._packed: dict[int, bytes] = {}

    async def record(self, task: Task) -> bytes:
        """Store the list in a task's folder, and return its hash; empty if the task has no install to compare."""
        spec = task.spec
        installs = (
            spec.auto_setup.installs if spec.auto_setup and not (spec.step or spec.terminal or spec.cluster) else ()
        )
        compared = {
            number: install for number, install in enumerate(installs) if language_of(install) in (PYTHON, NODE)
        }
        if not compared:
            return b""
        packed = b""
        # After a failure, the requester gets no list and says so.
        with suppress(OSError), opened_folder(self._context.folder_of(task.key) / "tree") as tree:
            places = {
                n: Installed(install, tree, tree, join(install.folder, ".venv")) for n, install in compared.items()
            }
            packed = await run_sync(self._list, task, places)
            flags = os.O_WRONLY | os.O_CREAT | os.O_EXCL
            with self._context.opened(task) as at, os.fdopen(open_file(at, _FILE, flags), "wb") as file:
                file.write(packed)
        return digest(packed, size=16)

    def _list(self, task: Task, places: dict[int, Installed]) -> bytes:
        stamps = [place.stamp() for place in places.values()]
        key = hash((task.key.requester, task.spec.repository, task.spec.auto_setup, *stamps))
        packed = self._packed.get(key)
        if packed is None:
            packed = b""
            with suppress(TimeoutError):
                lists = {number: place.packages() for number, place in places.items() if not place.is_in_global_store()}
                packed = pack(lists)[:LIST_BYTES_MAX]
            if len(self._packed) >= _KEPT_MAX:
                self._packed.clear()
            self._packed[key] = packed
        return packed

    async def serve(self, incoming: Incoming) -> None:
        """Answer the machine that requested the task."""
        message = PACKAGE_MESSAGES.decode_untrusted(incoming.request, bytes_max=CHANNEL_MESSAGE_BYTES_MAX)
        request = expected(WantPackages, message)
        packed = b""
        if task := self._context.store.get(Key(WORKED, incoming.channel.peer, TaskId(request.task), request.attempt)):
            with self._context.opened(task) as at:
                packed = read_file(at, _FILE, LIST_BYTES_MAX)
        await incoming.channel.send(PACKAGE_MESSAGES.encode(PackageList(packed)))
