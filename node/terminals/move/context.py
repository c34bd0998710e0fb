"""Dependencies of the code that moves sessions, and the private folder of one transfer."""

from __future__ import annotations

import tempfile
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager
from dataclasses import dataclass
from pathlib import Path

import trio

from mesh.base.errors import OurFault, Refused
from mesh.base.names import NodeId
from node.base.agents.move_files import AgentFolders
from node.base.git.command import Git
from node.base.journal.journal import Journal
from node.base.peers.rights import SPEAK, RightSettings, may
from node.base.system.remove import remove_folder
from node.sessions.watcher import Watcher
from node.tasks.agent.logins import logins_of
from node.tasks.state.context import TaskContext
from node.terminals.host.host import TerminalHost
from node.terminals.move.records import Key, Records
from node.terminals.service import Terminals
from node.terminals.terminal import Terminal

Tell = Callable[[str], Awaitable[None]]
"""Shows a line to the user who typed the command."""


@contextmanager
def on_disk() -> Iterator[None]:
    """Turn an error of the disk in the block into one for the user."""
    try:
        yield
    except OSError as error:
        name = f"{error.filename}: " if isinstance(error.filename, str) else ""
        raise OurFault(f"{name}{error.strerror or error}", hint="check the disk and the file permissions") from error


@asynccontextmanager
async def open_scratch(parent: Path) -> AsyncIterator[Path]:
    """Make a folder that is deleted after the block.

    Raises:
        OurFault: The disk failed, also in the block.
    """
    with on_disk():
        await trio.Path(parent).mkdir(mode=0o700, exist_ok=True)
        folder = Path(tempfile.mkdtemp(dir=parent))
        try:
            yield folder
        finally:
            with trio.CancelScope(shield=True):
                await remove_folder(folder)


@dataclass(frozen=True, slots=True)
class MoveContext:
    """The parts of the node that a move uses.

    Attributes:
        agent_folders: Returns the folders of an agent.
        checkouts: Returns the folder below which the trees of arriving sessions are made.
        checkout_git: Runs git without anybody's configuration, and gives files the usual permissions.
        scratch: Private folder for transfers.
        has_message: Tells whether a message of ``say`` waits for a session; it is dropped when the session ends.
    """

    records: Records
    terminals: Terminals
    watcher: Watcher
    journal: Journal
    host: TerminalHost
    agent_folders: Callable[[str], AgentFolders]
    checkouts: Callable[[], Path]
    checkout_git: Git
    scratch: Path
    has_message: Callable[[str, str], bool]

    @property
    def tasks(self) -> TaskContext:
        """Git, channels, members and clock."""
        return self.terminals.context

    @property
    def me(self) -> NodeId:
        """This machine."""
        return self.tasks.me

    def present(self, machine: bytes) -> NodeId:
        """Return the id that a machine has after all rotations of its key."""
        return self.terminals.present_key(NodeId(machine))

    def is_member(self, machine: bytes) -> bool:
        """Tell whether a machine is still in the mesh."""
        member = self.tasks.directory.member(self.present(machine))
        return member is not None and member.is_in

    def name(self, machine: bytes) -> str:
        """Return the display name of a machine."""
        return self.terminals.machine_name(self.present(machine))

    def check_right(self, asker: NodeId) -> None:
        """Refuse a machine that may not move sessions to or from this one: it is the right to speak to them."""
        self.terminals.check_machine(asker)
        directory = self.tasks.directory
        sender = directory.me if asker == self.me else directory.member(asker)
        if refused := may(SPEAK, directory.me, sender, RightSettings(self.terminals.access().answer_from)).refusal:
            raise refused

    def terminals_of(self, key: Key) -> list[Terminal]:
        """List this machine's terminals whose last session this is, the running one first, then the newest."""
        found = [one for one in self.terminals.local() if one.session == key[1]]
        return sorted(found, key=lambda one: (not one.alive, -one.since_ms))

    def folders_in(self, agent: str, folder: Path) -> AgentFolders:
        """Return the access to the conversations of one login."""
        return type(self.agent_folders(agent))([folder])

    async def login_of(self, key: Key) -> str:
        """Name the login that has a session here; empty if none has.

        Raises:
            Refused: Several have it, as when their folders are linked.
        """
        names = [
            name
            for name, folder in logins_of(self.tasks, key[0])
            if await trio.to_thread.run_sync(self.folders_in(key[0], folder).find, key[1])
        ]
        if len(names) > 1:
            raise Refused(
                f"the logins {' and '.join(names)} both have this session, so it is unclear which to use",
                reason="no_login",
                hint="keep its transcript in the folder of one login",
            )
        return "".join(names)

    def is_running(self, key: Key) -> bool:
        """Tell whether an agent has a session open on this machine."""
        return self.watcher.process_of(*key) is not None or any(
            one.alive and one.has_session for one in self.terminals_of(key)
        )


def sandboxed() -> Refused:
    """Return the refusal to move a conversation out of its sandbox."""
    message = "this conversation began in a sandbox, and is never resumed outside it"
    return Refused(message, reason="sandboxed", hint="to get its changes: hivemesh diff, hivemesh apply")
