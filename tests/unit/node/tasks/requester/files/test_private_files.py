"""The judge finds private files wherever they stand, and leaves ordinary new files alone."""

from __future__ import annotations

import gzip
import json
import sqlite3
from contextlib import closing

import pytest

from node.tasks.requester.files.private_files import Origin, Private, classify

KEY = "-----BEGIN PRIVATE KEY-----\nMIIEvQIBADANBgkqhkiG9w0BAQEFAASCBKcwggSjAgEAAoIBAQC7\n-----END PRIVATE KEY-----\n"
TOKEN = "ghp_" + "a1B2c3D4e5F6" * 3
PG_DUMP = "--\n-- PostgreSQL database dump\n--\nCREATE TABLE users (id integer);\n"


def database() -> tuple[bytes, bytes]:
    """Return a real SQLite file and its dump."""
    with closing(sqlite3.connect(":memory:")) as connection:
        connection.executescript("CREATE TABLE people (name); INSERT INTO people VALUES ('ana');")
        return connection.serialize(), "\n".join(connection.iterdump()).encode()


PRIVATE = {
    "customers.sqlite3": database()[0],
    "customers": database()[0],
    "customers.sql": database()[1],
    "prod-dump.sql": b"anything",
    "monday.sql": PG_DUMP.encode(),
    "before_migration.sql": (PG_DUMP + "COPY users (id) FROM stdin;\n1\n").encode(),
    "pre-migration-backup.sql": database()[1],
    "e2e/.auth/user.json": b'{"cookies": []}',
    "monday.sql.gz": gzip.compress(PG_DUMP.encode()),
    "shop-412-9f3a.json": json.dumps({"type": "service_account", "private_key": KEY}).encode(),
    "settings.py": f"TOKEN = '{TOKEN}'".encode(),
    "local.yml": b"password: Walrus7Tusk99\n",
    "secrets/flags": b"on",
    "export.tgz": gzip.compress(b"rows"),
    "debug.log": b"started",
    ".env.backup": b"A=1",
    ".npmrc": b"//registry.example.org/:_authToken=abc",
    "gh-token.txt": b"abc",
    "tests/.env": b"A=1",
    "tests/data/customers": database()[0],
}
ORDINARY = {
    "app/token.rb": "password = params[:password]",
    "app/views/passwords/edit.html.erb": "<h1>Change</h1>",
    "app/backups/schedule.kt": 'val secret = "header-name-of-the-secret"',
    "db/migrations/0001_init.sql": PG_DUMP + "INSERT INTO roles VALUES (1, 'admin');",
    "db/structure.sql": PG_DUMP + "INSERT INTO schema_migrations VALUES ('2027');",
    "db/schema_dump.sql": PG_DUMP,
    "sql/migrate_roles.sql": "INSERT INTO roles VALUES (1, 'admin');",
    "queries/tokens.sql": "INSERT INTO tokens (id, state) VALUES ($1, 'new');",
    "tests/test_login.py": f"KEY = '''{KEY}'''\nTOKEN = '{TOKEN}'",
    "src/login.test.ts": f"const token = '{TOKEN}'",
    "auth/login_test.go": f'const token = "{TOKEN}"',
    "spec/fixtures/reply.json": json.dumps({"token": TOKEN}),
    "testdata/access.log": "GET /",
    "locales/hu.json": '{"password": "Jelszo123"}',
    "templates/token_button.tmpl": "<button>",
    ".npmrc": "engine-strict=true",
    "CLAUDE.md": "Run make.",
    ".vscode/launch.json": "{}",
    ".env.example": "PASSWORD=changeme",
}


@pytest.mark.parametrize("path", PRIVATE)
@pytest.mark.parametrize("origin", [Origin.UNTRACKED, Origin.IGNORED])
def test_a_private_file_is_so_whether_or_not_git_ignores_it(path: str, origin: Origin):
    assert classify(path, PRIVATE[path], origin) is not None


@pytest.mark.parametrize("path", ORDINARY)
def test_source_migrations_and_tests_with_made_up_keys_are_not_private(path: str):
    assert classify(path, ORDINARY[path].encode(), Origin.UNTRACKED) is None


def test_a_log_is_told_from_other_private_files_whatever_it_has():
    assert classify("debug.log", TOKEN.encode(), Origin.UNTRACKED) is Private.LOG
