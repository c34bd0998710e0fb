"""The doors of backups and of the debug bundle."""

from __future__ import annotations

import io
import json
import zlib
from collections import deque
from functools import cache
from pathlib import Path

from mesh.base.codec import encode
from node.backup import archive
from node.backup.contents import is_saved
from node.bundle.log_lines import log_lines_untrusted
from node.bundle.templates import Templates
from node.cli.operate.passphrase import first_line_untrusted
from tests.fuzz.doors import Door

_KEY = archive.ArchiveKey(archive.MAGIC + bytes([1, 1, 0, 1, *bytes(16)]), bytes(32))
_MANIFEST, _ENTRY = archive.Manifest("0.2.0", 1, "laptop"), archive.Entry("carry/shop/.env", 5)
_BETWEEN = b"\xfe\xfe"
_LINE = {"at": "2026-01-01T00:00:00.000Z", "level": "error", "room": "node.app", "text": "stopped: a", "error": 'File "/a/node/app.py", line 1, in b\nKeyError: 1'}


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


BACKUP: dict[str, Door] = {
    "node.backup.archive.read_header_untrusted": Door(lambda data: archive.read_header_untrusted(io.BytesIO(data)), (_KEY.header,)),
    "node.backup.archive.read_archive_untrusted": Door(lambda data: deque(archive.read_archive_untrusted(io.BytesIO(data), _KEY)), (_sealed(),)),
    "node.backup.archive.parse_frames_untrusted": Door(_frames, (_BETWEEN.join([encode(_MANIFEST), encode(_ENTRY), zlib.compress(b"KEY=1")]),)),
    "node.cli.operate.passphrase.first_line_untrusted": Door(first_line_untrusted, (b"correct horse battery\r\n", "Äpfel\n".encode("utf-16"))),
    "node.bundle.log_lines.log_lines_untrusted": Door(
        lambda data: json.dumps(log_lines_untrusted(data, _templates())),
        (json.dumps(_LINE).encode(),),
        through=("node.bundle.log_lines.traceback_untrusted", "node.bundle.templates.Templates.retell_untrusted"),
    ),
}
