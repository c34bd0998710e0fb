"""A received index is rewritten from its quotes, or refused."""

import os
import shutil
from contextlib import closing

import apsw
import pytest

from mesh.base.errors import Refused
from query.indexing.head import read_meta
from query.indexing.indexer import catch_up
from query.indexing.received import rewrite_index
from tests.support.fakes.query_server import index_files

FILES = {
    "README.md": "# Kettle\n\nBoil water.\n",
    "a.py": 'def boil():\n    """Heat it."""\n',
    "go.mod": "module k.io\n",
}


@pytest.fixture(scope="module")
def original(tmp_path_factory):
    folder = tmp_path_factory.mktemp("source")
    index_files(folder / "repository", FILES, folder / "index")
    return folder / "index/kettle.db"


def run(path, statement):
    with closing(apsw.Connection(str(path))) as connection:
        return connection.execute(statement).fetchall()


def receive(original, folder, change):
    run(shutil.copy(original, folder / "received"), change)
    rewrite_index(folder / "received", folder / "kettle.db", "kettle", "1")
    return folder / "kettle.db"


def test_only_quotes_and_meta_keys_are_taken(original, tmp_path):
    copy = receive(original, tmp_path, "INSERT INTO meta VALUES('later', 'x'); CREATE TABLE more(a); DROP TABLE words")
    for part in ("* FROM span", "* FROM blob", "name FROM sqlite_schema", "rowid, rank FROM words('boil')"):
        assert run(copy, f"SELECT {part}") == run(original, f"SELECT {part}")
    assert ("later", "x") in run(copy, "SELECT * FROM meta")
    assert read_meta(tmp_path, "kettle").repository == os.devnull
    assert catch_up(tmp_path, "kettle") is None


@pytest.mark.parametrize(
    "change",
    [
        "CREATE TRIGGER t AFTER INSERT ON meta BEGIN SELECT 1; END",
        "ALTER TABLE span RENAME TO s; CREATE VIEW span AS SELECT * FROM s",
        "DROP TABLE blob; CREATE VIRTUAL TABLE blob USING fts5(id, path, sha)",
        "ALTER TABLE span DROP text; ALTER TABLE span ADD text AS ('x')",
        "DROP TABLE span",
        "DELETE FROM blob",
        "UPDATE meta SET value = 'own' WHERE name = 'project'",
        "UPDATE meta SET value = '--all' WHERE name = 'commit'",
        "UPDATE meta SET value = '2' WHERE name = 'format'",
        "INSERT INTO meta VALUES('large', hex(zeroblob(99999)))",
        "WITH n(i) AS (SELECT 1 UNION SELECT i + 1 FROM n LIMIT 99) INSERT INTO meta SELECT i, i FROM n",
        "UPDATE blob SET path = '../' || path",
        "UPDATE span SET text = hex(zeroblob(9999))",
        "UPDATE span SET text = CAST(x'ff' AS TEXT)",
        "UPDATE span SET b0 = 'x'",
        "PRAGMA writable_schema=ON; UPDATE sqlite_schema SET rootpage = 9999 WHERE name = 'span'",
    ],
)
def test_an_unsound_index_is_refused(original, tmp_path, change):
    with pytest.raises(Refused):
        receive(original, tmp_path, change)
    assert os.listdir(tmp_path) == ["received"]
