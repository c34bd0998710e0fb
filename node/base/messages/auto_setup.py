"""Part of a task's description that asks for automatic setup: the installs to run, and with them the worker's
toolchains.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Annotated

from mesh.base.codec import LATER, Count, Size, added_later

AUTO_SETUP = "auto_setup"
"""Reason of the refusal of a task about whose setup a person must be asked first."""
NO_INSTALLER = "no_installer"
"""Reason of a task whose worker lacks the tool that installs what its command needs."""
INSTALLS_MAX = 8
"""Installs of one task; further lock files and manifests are ignored."""
INSTALL_BYTES_MAX = 700
"""Bytes of the command of one install, so that all of them fit into an offer beside the longest command."""
INSTALL_FOLDER_BYTES_MAX = 200
"""Bytes of the path of a folder in which something is installed; a longer one is ignored."""


@dataclass(frozen=True, slots=True)
class Install:
    """Command that installs the dependencies of one folder.

    Attributes:
        tool: Name in :data:`node.tasks.environment.installers.INSTALLERS`; else ``sh``, for a user's own command.
        folder: Path from the top of the tree; empty for the top.
        command: Line for ``sh``.
        is_locked: A lock file decides the versions.
        may_fail: The task's command runs even if this fails.
        is_repeated: It builds the project into the cached folders, so that part runs in every new checkout.
        is_deferred: The task's command does not need it, so it waits for one that does.
    """

    tool: Annotated[str, Size(1, 32)]
    folder: Annotated[str, Size(0, INSTALL_FOLDER_BYTES_MAX)]
    command: Annotated[str, Size(1, INSTALL_BYTES_MAX)]
    is_locked: bool = True
    may_fail: bool = False
    is_repeated: bool = False
    # The key of a setup is made from the repr, and all commands share a workspace's dependencies.
    is_deferred: bool = field(default=False, repr=False, metadata=LATER)

    def __str__(self) -> str:
        return f"{self.command} (in {self.folder})" if self.folder else self.command


@dataclass(frozen=True, slots=True)
class AutoSetup:
    """Automatic setup of a task.

    Attributes:
        installs: Empty if the tree has a setup script, or nothing to install.
        python: Series of the requester's virtual environment, such as ``3.12``, for a tree without a pin.
        goes_on: Unused; stored tasks have it.
    """

    installs: Annotated[tuple[Install, ...], Count(INSTALLS_MAX)] = ()
    python: Annotated[str, Size(0, 8)] = added_later("")
    goes_on: bool = added_later(False)
