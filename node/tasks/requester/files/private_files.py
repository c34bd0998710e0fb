"""Classifies uncommitted files as private or not. A private file needs its own approval.

Private are secrets, databases, dumps, state, logs and archives. The file's status in git matters. What git ignores
was kept out of the repository on purpose, while most other new files are source code on its way into a commit.
"""

from __future__ import annotations

import os
import re
from enum import Enum, auto
from functools import cache, partial

from mesh.base.known_secrets import REGISTRY_SETTINGS, TEMPLATE_ENDINGS, holds_login, is_home_secret, is_secret_name
from mesh.base.secret_scan.find import Confidence, find_secrets
from mesh.base.text import as_utf8
from node.base.git.untracked import is_script_of_secrets, looks_secret
from node.base.pieces import PieceSearch
from node.tasks.requester.files.archive_members import is_archive
from node.tasks.state.ignored_files import private_names
from node.tasks.state.left_output import parents

DATABASE_MARKS = frozenset(("PG_VERSION", "ibdata1", "WiredTiger", "appendonly.aof"))
"""Files by which the folder of a database server is known."""
SETTINGS_BYTES_MAX = 64 << 10
"""Size of an ignored file up to which a password in an assignment counts, however plain it is."""
_PRIVATE_NAME = re.compile(
    r"(?i)(\.(sql|dump|dmp|pgdump|bson|rdb|aof|db|sqlite3?|duckdb|mdb|har|state|session|keytab)|history|"
    r"(^|[-_.])(cookies?|storage_?state|auth)\.(txt|json|jar))([-.](wal|shm|journal|gz|bz2|xz|zst|zip|bak|old|\d+))*$"
)
_TOOLS_SETTINGS = tuple(f"/{path}" for path in (*REGISTRY_SETTINGS, ".mcp.json"))
_DATA_FOLDERS = (".auth", ".vagrant", ".pulumi", ".wrangler", "backups", "dumps")
_PRIVATE_FOLDERS = (*_DATA_FOLDERS, ".cursor")
_SOURCE = re.compile(
    r"(?i)\.(pyi?|go|rs|[cm]?[jt]sx?|java|kts?|scala|groovy|swift|m|mm|c|h|cc|[ch]pp|cs|fs|rb|rake|php|pl|exs?|erl|hs|"
    r"dart|lua|r|jl|zig|clj|vue|svelte|astro|erb|haml|hbs|twig|proto|graphql|mdx?|rst|s?css|less|html|svg|png|pot?)$"
)
_TRANSLATION = re.compile(r"(?i)(^|/)(locales?|i18n|l10n|lang|translations?)/.*\.(json|ya?ml|properties|xlf|xml)$")
_TEST = re.compile(
    r"(?i)(^|/)(_*(tests?|specs?|e2e|fixtures?|mocks?|snapshots)_*|testdata)/|(^|[/_.-])(test|spec)s?[_.][^/]*$"
)
_DATA_NAME = re.compile(r"(?i)\.?[^.]*|.*\.(txt|json|ya?ml|toml|ini|cfg|conf|properties|xml|csv|sh|local|bak|old|orig)")
_MIGRATION = re.compile(r"(?i)(migrat|schema).*/|(schema|structure)\.sql$")
_MIGRATION_WORD = re.compile(r"(?i)migrat|schema")
_DUMP_NAME = re.compile(r"(?i)dump|backup")
_SQL_ROWS = re.compile(rb"(?im)^COPY [^\n]{1,2000} FROM stdin|\bVALUES\s{0,20}\(\s{0,20}[\d']")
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


class Origin(Enum):
    """The status of an uncommitted file, which decides how strictly it is classified."""

    UNTRACKED = auto()
    """Nothing says that it is meant to stay out of git; also a file beside the repository."""
    IGNORED = auto()
    IN_BUILD = auto()
    """Ignored, and in a folder that a tool has written."""
    BUILT = auto()
    """Ignored, and itself named like the output of a build."""


class Private(Enum):
    """The reasons for which a file is private."""

    BY_NAME = auto()
    BY_CONTENT = auto()
    ARCHIVE = auto()
    LOG = auto()


def is_private_path(path: str, origin: Origin, *, is_folder: bool = False) -> bool:
    """Classify a path by its names alone."""
    if origin is Origin.UNTRACKED:
        return _is_untracked_private(path)
    if has_private_name(path, is_folder=is_folder):
        return True
    # Inside a build, folders are named after those of its source.
    return origin is not Origin.BUILT and any(has_private_name(folder, is_folder=True) for folder in parents(path))


def classify(path: str, content: bytes, origin: Origin) -> Private | None:
    """Return the reason for which a file is private, or None."""
    name = os.path.basename(path)
    if origin is Origin.UNTRACKED:
        if _TEST.search(path):
            return _classify_test_file(path, content)
        if name == ".npmrc":  # A project's own often has only plain settings.
            return Private.BY_CONTENT if holds_login(content) else None
        is_code = is_source(path)
        may_be_stray = True
    else:
        is_code = origin is Origin.BUILT or "vendor" in path.split("/")
        may_be_stray = origin is Origin.IGNORED and not is_code
    if may_be_stray and content and is_log(name):
        return Private.LOG
    if is_private_path(path, origin):
        return Private.BY_NAME
    if is_database(path, content) or _has_secret_content(name, content, is_code=is_code):
        return Private.BY_CONTENT
    if may_be_stray and _CORE_DUMP.match(content):
        return Private.BY_CONTENT
    if may_be_stray and is_archive(content):
        return Private.ARCHIVE
    return None


def _classify_test_file(path: str, content: bytes) -> Private | None:
    """Classify a test file, whose keys are made up, and whose rows, logs and archives are samples."""
    name = os.path.basename(path)
    if _SOURCE.search(name):
        return None
    # In that folder Playwright keeps the cookies of a real login.
    if is_secret_name(name) or is_home_secret(path) or "/.auth/" in f"/{path}":
        return Private.BY_NAME
    if content.startswith(_DATABASE_STARTS) or (".sql" in name and _DUMP_NAME.search(name)):
        return Private.BY_CONTENT
    return None


def is_source(path: str) -> bool:
    """Check for code, documentation or a translation, whose names and words say nothing about secrets."""
    return path.endswith(".sql") or bool(_SOURCE.search(path) or _TRANSLATION.search(path))


def is_database(path: str, content: bytes) -> bool:
    """Check for a database or its dump. A migration may begin as a dump does, and may insert rows."""
    is_dump = content.startswith(_DATABASE_STARTS)
    if not path.endswith(".sql"):
        return is_dump
    if _MIGRATION.search(path):
        return False
    name = os.path.basename(path)
    is_dump = is_dump or bool(_DUMP_NAME.search(name))
    has_rows = bool(_SQL_ROWS.search(content))
    if _MIGRATION_WORD.search(name):  # It also names the dump that is taken before a migration.
        return is_dump and has_rows
    return is_dump or has_rows


def _is_untracked_private(path: str) -> bool:
    """Check an untracked file's name. Names of code, and of editors' and agents' files, count only if ignored."""
    if is_source(path):
        return is_home_secret(path)
    name = os.path.basename(path)
    if is_secret_name(name) or is_home_secret(path) or _PRIVATE_NAME.search(name):
        return True
    if looks_secret(name) and _DATA_NAME.fullmatch(name):  # A word such as "token" also names templates and code.
        return True
    return any(os.path.basename(folder) in (*_DATA_FOLDERS, "secrets", ".secrets") for folder in parents(path))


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


def _has_secret_content(name: str, content: bytes, *, is_code: bool) -> bool:
    """Search a file for a key or a token and, unless it is code, for a password."""
    content = as_utf8(content)
    if b"\0" in content[:4096]:
        return False
    least = Confidence.CERTAIN if is_code or name.endswith(TEMPLATE_ENDINGS) else Confidence.LIKELY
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
