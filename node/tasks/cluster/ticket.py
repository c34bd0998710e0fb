"""The ticket of a cluster's task: a private file with its job, by which it starts at most once.

It is called ``order.NAME.INDEX``, after the submission that may run it. A job takes it by renaming it to
``taken.NAME.INDEX``; the gateway revokes it by deleting it, or by renaming it for another submission. Only one of these
succeeds. So a requeued job, a job that was submitted twice and the job of a cancelled task find nothing to run. The job
empties the file, because it holds prompt, variables and keys.
"""

from __future__ import annotations

import marshal
import os
import re
import sys
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from itertools import islice
from pathlib import Path

from node.base.system.files import opened_inner
from node.base.system.open_at import create_file, open_file
from node.tasks.cluster.engine import JobKey
from node.tasks.launcher.bundle import IMPORTER, collect

PYTHON = os.path.realpath(sys.executable)
_ENTRY = "node.tasks.cluster.batch"
_MODULES = collect(_ENTRY, IMPORTER)
_NAME = re.compile(r"(order|taken)\.(hivemesh-[0-9a-f]{16})\.([0-9]{1,4})")
UNFINISHED, RESTARTED = "order.new", "restarted"
UNSUBMITTED: JobKey = (f"hivemesh-{0:016x}", 0)
_CODE = f"""\
import marshal, os, sys
folder, key = sys.argv[1:]
if sys.version_info[:2] != {sys.version_info[:2]}: sys.exit(sys.executable + " is another version of Python there")
if os.stat(".").st_mode & 0o022: sys.exit("other users can change the folder of the task")
try: os.rename("order." + key, "taken." + key)
except FileNotFoundError:
    if os.path.exists("taken." + key): os.close(os.open({RESTARTED!r}, os.O_CREAT | os.O_NOFOLLOW | os.O_NONBLOCK))
    sys.exit()
with open("taken." + key, "r+b") as file:
    modules, order = marshal.loads(file.read()); file.truncate(0); os.fsync(file.fileno())
at = os.open(".", os.O_RDONLY); os.fsync(at); os.close(at)
exec(marshal.loads(modules[{IMPORTER!r}][1])); use(modules)
from {_ENTRY} import main
main(folder, order)
"""
_ENTER = 'cd "$0" && [ -O . ] && umask 077 && exec "$@" 2>>trouble'
"""A ticket holds code. While its job waits, a shared disk may be purged, and another user may make a folder of that
name.
"""
NAMES_MAX = 1_024
"""Names read from the folder of a cluster's task; a task that fills it with more may be `lost`."""


@dataclass(frozen=True, slots=True)
class Ticket:
    """A ticket as the gateway finds it."""

    key: JobKey
    is_taken: bool


def names_in(at: int) -> set[str]:
    """List a task's folder, which is opened anew so that a network file system asks its server; raises OSError."""
    with opened_inner(at, ".") as fresh, os.scandir(fresh) as entries:
        return {entry.name for entry in islice(entries, NAMES_MAX)}


def find_ticket(names: Iterable[str]) -> Ticket | None:
    """Find the ticket among the names in a task's folder. A listing during the job's rename may have both names, or
    neither.
    """
    found = max(filter(None, map(_NAME.fullmatch, names)), key=lambda one: one[1] == "taken", default=None)
    return found and Ticket((found[2], int(found[3])), found[1] == "taken")


def _file(key: JobKey) -> str:
    return f"order.{key[0]}.{key[1]}"


def write_ticket(at: int, order: Mapping[str, object]) -> None:
    """Write a ticket that no job can take yet; raises OSError."""
    with create_file(at, UNFINISHED) as file:
        file.write(marshal.dumps((_MODULES, dict(order))))
        file.flush()
        os.fsync(file.fileno())
    os.rename(UNFINISHED, _file(UNSUBMITTED), src_dir_fd=at, dst_dir_fd=at)


def reissue(at: int, old: JobKey, new: JobKey) -> bool:
    """Give a ticket to another submission; False if it was taken or revoked."""
    try:
        os.rename(_file(old), _file(new), src_dir_fd=at, dst_dir_fd=at)
    except FileNotFoundError:
        return False
    return True


def revoke(at: int, key: JobKey) -> bool:
    """Delete a ticket; True proves that its task has not started and never will."""
    try:
        os.unlink(_file(key), dir_fd=at)
    except FileNotFoundError:
        return False
    return True


def erase(at: int, key: JobKey) -> None:
    """Empty a taken ticket, in case its job was killed before it could."""
    with suppress(OSError), os.fdopen(open_file(at, f"taken.{key[0]}.{key[1]}", os.O_WRONLY), "wb") as file:
        file.truncate(0)


def job_command(folder: Path, key: JobKey) -> list[str]:
    """Build the command of a job. It has only paths and code, since everybody on the cluster may read it."""
    python = [PYTHON, "-I", "-S", "-c", _CODE, str(folder), f"{key[0]}.{key[1]}"]
    return ["/bin/sh", "-c", _ENTER, str(folder), *python]
