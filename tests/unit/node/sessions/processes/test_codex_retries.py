"""Tests of reading retries from Codex's log database."""

import sqlite3
from contextlib import closing

import pytest

from node.base.agents.codex.log_database import latest_retries

TABLE = "CREATE TABLE logs (ts, ts_nanos, target, thread_id); INSERT INTO logs VALUES "
RETRY = "'codex_core::responses_retry'"


@pytest.mark.parametrize(
    ("script", "found"),
    [
        (
            f"{TABLE} (1, 0, {RETRY}, 's'), (2, 5000000, {RETRY}, 's'), (3, 0, 'other', 's'), (4, 0, {RETRY}, 't')",
            {"s": 2_005},
        ),
        (f"{TABLE} (NULL, 0, {RETRY}, 's')", {}),
        ("CREATE TABLE logs (other)", {}),
        ("CREATE TABLE other (other)", {}),
    ],
)
def test_the_newest_log_gives_the_latest_retry_and_a_foreign_one_nothing(tmp_path, script, found):
    (tmp_path / "logs_9.sqlite").write_text("no database" * 100)
    assert latest_retries([tmp_path, tmp_path / "missing"], ["s"], 9_000) == {}
    with closing(sqlite3.connect(tmp_path / "logs_10.sqlite")) as log:
        log.executescript(script)
    assert latest_retries([tmp_path], ["s"], 9_000) == found
