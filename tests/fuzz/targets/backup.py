"""The targets of backups and of the debug bundle."""

from __future__ import annotations

import io
import json
import zlib
from collections import deque
from functools import cache
from pathlib import Path

from mesh.base.codec import encode
from node.cli.commands.self.backup_restore import first_line_untrusted
from node.machines.backup import archive
from node.machines.backup.contents import is_saved
from node.machines.debug.log_lines import log_lines_untrusted
from node.machines.debug.templates import Templates
from tests.fuzz.target import Target

_KEY = archive.ArchiveKey(archive.MAGIC + bytes([1, 1, 0, 1, *bytes(16)]), bytes(32))
_MANIFEST, _ENTRY = archive.Manifest("0.2.0", 1, "laptop"), archive.Entry("carry/shop/.env", 5)
_BETWEEN = b"\xfe\xfe"
_LINE = {
    "at": "2026-01-01T00:00:00.000Z",
    "level": "error",
    "room": "node.app",
    "text": "stopped: a",
    "error": 'File "/a/node/app.py", line 1, in b\nKeyError: 1',
}


def _sealed() -> bytes:
    file = io.BytesIO()
    writer = archive.ArchiveWriter(file, _KEY, _MANIFEST)
    writer.add(_ENTRY, io.BytesIO(b"KEY=1"))
    writer.finish()
    return file.getvalue()


def _frames(data: bytes) -> None:
    for item in archive.parse_frames_untrusted(iter(data.split(_BETWEEN))):
        assert not isinstance(item, archive.Entry) or (is_saved(item.name) and ".." not in item.name.split("/"))


@cache
def _templates() -> Templates:
    """Know no source, which takes seconds to read."""
    return Templates(Path(__file__).parent)


BACKUP: dict[str, Target] = {
    "node.machines.backup.archive.read_header_untrusted": Target(
        lambda data: archive.read_header_untrusted(io.BytesIO(data)), (_KEY.header,)
    ),
    "node.machines.backup.archive.read_archive_untrusted": Target(
        lambda data: deque(archive.read_archive_untrusted(io.BytesIO(data), _KEY)), (_sealed(),)
    ),
    "node.machines.backup.archive.parse_frames_untrusted": Target(
        _frames, (_BETWEEN.join([encode(_MANIFEST), encode(_ENTRY), zlib.compress(b"KEY=1")]),)
    ),
    "node.cli.commands.self.backup_restore.first_line_untrusted": Target(
        first_line_untrusted, (b"correct horse battery\r\n", "Äpfel\n".encode("utf-16"))
    ),
    "node.machines.debug.log_lines.log_lines_untrusted": Target(
        lambda data: json.dumps(log_lines_untrusted(data, _templates())),
        (json.dumps(_LINE).encode(),),
        through=(
            "node.machines.debug.log_lines.traceback_untrusted",
            "node.machines.debug.templates.Templates.retell_untrusted",
        ),
    ),
}
