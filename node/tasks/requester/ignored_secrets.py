"""Tells by name and content which ignored files need a yes of their own: secrets, databases, dumps and state."""

from __future__ import annotations

import os
import re
from functools import cache, partial

from mesh.base.known_secrets import REGISTRY_SETTINGS, TEMPLATE_ENDINGS, is_home_secret, is_secret_name
from mesh.base.secret_scan.find import Confidence, find_secrets
from mesh.base.text import as_utf8
from node.base.git.untracked import is_script_of_secrets, looks_secret
from node.base.pieces import PieceSearch
from node.tasks.state.ignored_files import private_names

DATABASE_MARKS = frozenset(("PG_VERSION", "ibdata1", "WiredTiger", "appendonly.aof"))
"""Files by which the folder of a database server is known."""
SETTINGS_BYTES_MAX = 64 << 10
"""Size of an ignored file up to which a password in an assignment counts, however plain it is."""
_PRIVATE_NAME = re.compile(
    r"(?i)(\.(sql|dump|dmp|pgdump|bson|rdb|aof|db|sqlite3?|duckdb|mdb|har|state|session|keytab)|history|"
    r"(^|[-_.])(cookies?|storage_?state|auth)\.(txt|json|jar))([-.](wal|shm|journal|gz|bz2|xz|zst|zip|bak|old|\d+))*$"
)
_TOOLS_SETTINGS = tuple(f"/{path}" for path in (*REGISTRY_SETTINGS, ".mcp.json"))
_PRIVATE_FOLDERS = (".auth", ".vagrant", ".pulumi", ".wrangler", ".cursor", "backups", "dumps")
_COMPILED = (".o", ".lo", ".obj", ".Po", ".Plo", ".d", ".class", ".gcno", ".gcda", ".trs", ".d.ts", ".d.ts.map")
"""Endings of files that are named after their source, such as ``token.o``."""
_DATABASE_STARTS = (b"SQLite format 3", b"PGDMP", b"REDIS0", b"--\n-- PostgreSQL", b"-- MySQL dump", b"-- MariaDB dump")
_OWN_NAME = re.compile(
    rb"""(?im)\b(\w{1,64}+)["']?[ \t]*(?:=>|[:=])[ \t]*(?:["']\1["']|(?:\1|string|number|boolean)[ \t\r]*$)"""
)
"""Generated code lists the fields of a record in this way, as in ``password: 'password'``, or gives their types."""
_LOG = re.compile(r"\.log([-.](\d+|gz|old))*$")
_CORE_DUMP = re.compile(rb"(?s)\x7fELF.{12}\x04\0|\xcf\xfa\xed\xfe.{8}\x04\0\0\0|MDMP\x93\xa7|JAVA PROFILE")
"""The type in the header of ELF and Mach-O, a minidump, and the heap of a JVM."""
_BASE64, _AROUND_CHARS = re.compile(r"[A-Za-z0-9+/]+"), 100
"""In the middle of an embedded image or program, something looks like a token by chance."""
_OVERLAP_BYTES = 16_000


def has_private_name(path: str, *, is_folder: bool) -> bool:
    """Check the last name of a path, and whether it leads to a known login."""
    name = os.path.basename(path)
    if name in private_names() or is_home_secret(path) or f"/{path}".endswith(_TOOLS_SETTINGS):
        return True
    if is_folder:
        return name in _PRIVATE_FOLDERS or looks_secret(name)
    if name.endswith(_COMPILED):
        return is_secret_name(name)
    return looks_secret(name) or is_script_of_secrets(name) or _PRIVATE_NAME.search(name) is not None


def is_log(path: str) -> bool:
    """Check a file's name, which may be that of a rotated log."""
    return _LOG.search(path) is not None


def is_trace(name: str, content: bytes) -> bool:
    """Check for a log or a core dump, which may have anything that a program knew."""
    return bool(content) and (is_log(name) or _CORE_DUMP.match(content) is not None)


def has_private_content(name: str, content: bytes, *, is_built: bool) -> bool:
    """Search a file for a database's header, a key, a token and, unless a build wrote it, a password."""
    if content.startswith(_DATABASE_STARTS):
        return True
    content = as_utf8(content)
    if b"\0" in content[:4096]:
        return False
    least = Confidence.CERTAIN if is_built or name.endswith(TEMPLATE_ENDINGS) else Confidence.LIKELY
    search = _search_for(least, len(content) <= SETTINGS_BYTES_MAX)
    # The second search is spared nearly all files, and so is the slow removal.
    return any(search.results(content)) and any(search.results(_OWN_NAME.sub(b"", content)))


@cache
def _search_for(least: Confidence, is_settings: bool) -> PieceSearch[bool]:
    return PieceSearch(partial(_has_secret, least, is_settings), _OVERLAP_BYTES)


def _has_secret(least: Confidence, is_settings: bool, content: bytes) -> bool:
    text = content.decode("ascii", "replace")
    for _, (start, end), _ in find_secrets(text, least, is_settings=is_settings):
        if start < _AROUND_CHARS or not _BASE64.fullmatch(text, start - _AROUND_CHARS, end + _AROUND_CHARS):
            return True
    return False
