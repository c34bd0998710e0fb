"""Preparation of a node's home: creates its folders with safe permissions, locks it, and chooses the
socket's address.
"""

from __future__ import annotations

import fcntl
import hashlib
import os
import stat
import time
from collections.abc import Mapping
from contextlib import ExitStack, suppress

from mesh.base.errors import OurFault, Refused, write_fault
from node import VERSION
from node.base.home.paths import CONTROL_ADDRESS_BYTES_MAX, Home, read_note
from node.base.system.disk import replace_file

LOCK_PATIENCE_S = 0.5
"""Seconds that a start waits for the lock, because a command may hold it for a moment to see if a node runs."""


def make_home(home: Home) -> list[str]:
    """Create the home's folders with mode 0700, and correct the permissions of existing ones.

    Args:
        home: The node's folders.

    Returns:
        A warning for each folder whose permissions were corrected.

    Raises:
        Refused: A folder belongs to another user, or is shared and cannot be a home.
        OurFault: A folder cannot be created.
    """
    warnings: list[str] = []
    for folder in (home.config_dir, home.data_dir, home.log_dir, os.path.join(home.data_dir, "run")):
        try:
            os.makedirs(folder, mode=0o700, exist_ok=True)
            status = os.stat(folder)
        except OSError as error:
            raise OurFault(
                f"the home {home.data_dir} cannot be used: {folder}: {error.strerror}",
                hint="check the folder's permissions and the disk, or choose another home with --home DIR",
            ) from None
        if status.st_uid != os.getuid():
            raise Refused(
                f"{folder} belongs to another user",
                reason="owner",
                hint="choose one of your own folders with --home DIR",
            )
        if not status.st_mode & 0o077:
            continue
        if status.st_mode & stat.S_ISVTX or folder in ("/", os.path.expanduser("~")):
            raise Refused(
                f"{folder} contains other files too and cannot be a home itself",
                reason="shared_folder",
                hint=f"choose a folder inside it: --home {os.path.join(folder, 'hivemesh')}",
            )
        os.chmod(folder, 0o700)
        warnings.append(f"{folder} was accessible to other users of this machine; its permissions were changed to 0700")
    return warnings


def choose_control_address(home: Home, environ: Mapping[str, str]) -> str:
    """Choose the address of the control socket, and write it to a file if it is outside the home.

    A Unix socket's path must be short, so for a home with a long path the socket is in a runtime folder.

    Args:
        home: The node's folders, which must exist.
        environ: The environment; ``XDG_RUNTIME_DIR`` is preferred to ``/tmp``.

    Returns:
        The address; its folder exists and only this user can access it.

    Raises:
        Refused: The only folder with a short path belongs to somebody else.
    """
    run_dir = os.path.join(home.data_dir, "run")
    direct = os.path.join(run_dir, "control.sock")
    if len(os.fsencode(direct)) <= CONTROL_ADDRESS_BYTES_MAX:
        return direct
    name = hashlib.blake2b(os.fsencode(os.path.realpath(run_dir)), digest_size=8).hexdigest() + ".sock"
    folders = [f"/tmp/hivemesh-{os.getuid()}"]
    if os.path.isabs(environ.get("XDG_RUNTIME_DIR", "")):
        folders.insert(0, os.path.join(environ["XDG_RUNTIME_DIR"], "hivemesh"))
    for folder in folders:
        address = os.path.join(folder, name)
        if len(os.fsencode(address)) <= CONTROL_ADDRESS_BYTES_MAX and is_own_folder(folder):
            write_note(os.path.join(run_dir, "control.at"), address)
            return address
    raise Refused(
        f"there is no private folder for the control socket: other users can access {folders[-1]}",
        reason="socket_folder",
        hint="use a home with a shorter path, or set XDG_RUNTIME_DIR to a folder of your own",
    )


def is_own_folder(folder: str) -> bool:
    """Create a folder with mode 0700, or check that an existing one is no link and only this user can access it."""
    try:
        os.mkdir(folder, 0o700)
    except FileExistsError:
        pass
    except OSError:
        return False
    status = os.lstat(folder)
    return stat.S_ISDIR(status.st_mode) and status.st_uid == os.getuid() and not status.st_mode & 0o077


def write_note(path: str, text: str) -> None:
    """Atomically write a short file with mode 0600.

    Args:
        path: The file.
        text: At most NOTE_BYTES_MAX bytes.

    Raises:
        OurFault: The file cannot be written; an older one stays.
    """
    try:
        replace_file(path, os.fsencode(text), durable=False)
    except OSError as error:
        raise write_fault(path, error) from None


def lock_home(home: Home) -> ExitStack:
    """Lock the home for this process.

    It is a kernel lock on the file itself. So it works with any spelling of the path, and is released if the process is
    killed.

    Args:
        home: The node's folders, which must exist.

    Returns:
        The lock, held until it is closed or this process ends in any way.

    Raises:
        Refused: Another node uses this home; the message contains its process id. Raised after LOCK_PATIENCE_S.
        OurFault: The lock file cannot be opened or written.
    """
    path = os.path.join(home.data_dir, "run", "lock")
    try:
        handle = os.open(path, os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW, 0o600)
    except OSError as error:
        raise OurFault(
            f"{path} cannot be opened: {error.strerror}", hint="check the folder's permissions and the disk"
        ) from None
    deadline_s = time.monotonic() + LOCK_PATIENCE_S
    while True:
        try:
            fcntl.flock(handle, fcntl.LOCK_EX | fcntl.LOCK_NB)
            break
        except BlockingIOError:
            if time.monotonic() < deadline_s:
                time.sleep(0.05)
                continue
            os.close(handle)
            pid = read_note(path) or "unknown"
            raise Refused(
                f"a node is already running on {home.data_dir} (pid {pid})",
                reason="already_running",
                hint="see it with `hivemesh status`, stop it with `hivemesh down`",
            ) from None
    try:
        os.ftruncate(handle, 0)
        os.pwrite(handle, str(os.getpid()).encode(), 0)
    except OSError as error:
        os.close(handle)
        raise write_fault(path, error, hint="free some space on that disk, then start again") from None
    with suppress(OurFault):  # Without the note, commands ask for the version.
        write_note(os.path.join(home.data_dir, "run", "version"), f"{os.getpid()} {VERSION}")
    lock = ExitStack()
    lock.callback(os.close, handle)
    lock.callback(os.ftruncate, handle, 0)  # Callbacks run last to first.
    return lock


def lock_holder(home: Home) -> int | None:
    """Return the process that has locked the home.

    Args:
        home: The node's folders.

    Returns:
        None if the home is not locked; else the process id, or 0 if it is unknown.
    """
    path = os.path.join(home.data_dir, "run", "lock")
    try:
        handle = os.open(path, os.O_RDONLY | os.O_NOFOLLOW)
    except OSError:
        return None
    try:
        fcntl.flock(handle, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except BlockingIOError:
        pid = read_note(path)
        return int(pid) if pid.isascii() and pid.isdigit() else 0
    finally:
        os.close(handle)
    return None
