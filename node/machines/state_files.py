"""Finds the damaged state files of a home. The node keeps them before it starts, since their readers take them for
empty and later overwrite them.
"""

from __future__ import annotations

import json
import logging
from collections.abc import Callable
from pathlib import Path

from mesh.base.codec import Malformed, decode_untrusted
from mesh.base.errors import OurFault
from node.base.home.damaged import is_kept, keep_damaged
from node.base.home.files import DATABASES, FILES, STAY, DataFile
from node.base.home.paths import Home
from node.base.storage.checksummed import OBJECT_BYTES_MAX, read_object
from node.base.storage.databases import check_early
from node.base.storage.restore_swap import path_of
from node.base.system.disk import read_start
from query.access.audit import HEAD_BYTES_MAX

_log = logging.getLogger(__name__)


def _is_checkpoint(data: bytes) -> bool:
    from node.limits.checkpoints.checkpoint import checkpoint_untrusted

    return bool(checkpoint_untrusted(data))


def _is_receipt(data: bytes) -> bool:
    from node.learning.sync.export import Receipt

    return bool(decode_untrusted(Receipt, data, bytes_max=OBJECT_BYTES_MAX))


_IS_WHOLE: dict[str, Callable[[bytes], bool]] = {
    "json": lambda data: isinstance(json.loads(data), (dict, list)),
    "pem": lambda data: data.rstrip().endswith(b"KEY-----") and b"\0" not in data,
    "text": lambda data: bool(data) and b"\0" not in data,
    "head": lambda data: len(data) == HEAD_BYTES_MAX and b"\0" not in data,
    "checkpoint": _is_checkpoint,
    "receipt": _is_receipt,
}


def is_damaged(file: DataFile, path: str) -> bool:
    """Check a state file. One that cannot be read at all is not damaged: it may be whole, once its permissions are
    mended.
    """
    if file.form not in ("checksum", *_IS_WHOLE) or (data := read_start(path, OBJECT_BYTES_MAX)) is None:
        return False
    try:
        return read_object(path) is None if file.form == "checksum" else not _IS_WHOLE[file.form](data)
    except (ValueError, RecursionError, Malformed):
        return True


def damaged_state_files(home: Home) -> dict[DataFile, list[Path]]:
    """List the damaged state files that are not kept yet."""
    found = {}
    for file in (one for one in FILES.values() if one.form not in ("", "database")):
        place = Path(path_of(home, file.name))
        paths = [path for path in sorted(place.parent.glob(place.name)) if is_damaged(file, str(path))]
        if paths := [path for path in paths if file.if_damaged is not STAY or not is_kept(Path(home.data_dir), path)]:
            found[file] = paths
    return found


def keep_damaged_state_files(home: Home) -> None:
    """Give their fates to damaged state files and to databases that are opened later, even with a full disk."""
    for database in DATABASES.values():
        if database.check_early:
            check_early(Path(home.data_dir, database.name))
    for file, paths in damaged_state_files(home).items():
        try:
            folder = keep_damaged(Path(home.data_dir), file, paths, copy=file.if_damaged is STAY)
            _log.error("%s was damaged, and is kept in %s", file.name, folder)
        except OurFault as fault:
            _log.error("%s", fault.message)
