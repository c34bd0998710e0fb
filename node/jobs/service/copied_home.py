"""The anchor of a home: an empty file whose change time no copy keeps, so that a job does not also run in a clone or a
restored backup.
"""

from __future__ import annotations

from pathlib import Path

from mesh.base.errors import OurFault
from mesh.base.names import NodeId, base32
from node.base.system.disk import sync_path


def read_anchor(path: Path, me: NodeId) -> str:
    """Return the mark of this home and its key, and create its file if it is missing.

    Raises:
        OurFault: The file cannot be created.
    """
    try:
        if not path.exists():
            path.touch(0o600)
            sync_path(path)
            sync_path(path.parent)
        return f"{base32(me)} {path.stat().st_ctime_ns}"
    except OSError as error:
        raise OurFault(
            f"{path} cannot be created: {error.strerror}", hint="check the disk and the permissions of the folder"
        ) from None
