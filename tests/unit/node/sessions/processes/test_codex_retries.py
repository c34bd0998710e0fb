"""Tests of reading retries and the openers of sessions from Codex's log database."""

import sqlite3
from contextlib import closing

import pytest

from node.base.agents.codex.log_database import find_opener, latest_retries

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


GREETING = "account/read connection_id=ConnectionId({}) request_id=Integer(1)"
START = "thread/start connection_id=ConnectionId({}) request_id=Integer(9)"


def write_log(folder, *requests: tuple[int, str]) -> None:
    with closing(sqlite3.connect(folder / "logs_2.sqlite")) as log, log:
        log.execute("DROP TABLE IF EXISTS logs")
        log.execute("CREATE TABLE logs (ts, ts_nanos, target, thread_id, process_uuid, feedback_log_body)")
        for at_s, request in requests:
            log.execute(
                "INSERT INTO logs VALUES (?, 0, '', NULL, 'pid:9:a', ?)", (at_s, f"app-server request: {request}")
            )


def test_a_session_belongs_to_the_terminal_whose_connection_asked_for_it(tmp_path):
    starts, clients = {71: 100_000, 72: 103_000}, {}
    requests = (101, GREETING.format(1)), (104, GREETING.format(2)), (105, START.format(2))
    write_log(tmp_path, *requests)
    assert find_opener([tmp_path], 105_010, starts, clients) is None, "a later request may not be written yet"
    write_log(tmp_path, *requests, (106, "other"))
    assert find_opener([tmp_path], 105_010, starts, clients) == 72
    write_log(tmp_path, (900, START.format(1)), (901, "other"))
    assert find_opener([tmp_path], 900_010, starts, clients) == 71
    assert find_opener([tmp_path], 900_010, starts, {}) == 0


@pytest.mark.parametrize(("second_start_ms", "asking"), [(100_500, [2]), (103_000, [1, 2])])
def test_terminals_that_start_or_ask_together_are_not_told_apart(tmp_path, second_start_ms, asking):
    requests = [(105, START.format(client)) for client in asking]
    write_log(tmp_path, (101, GREETING.format(1)), (104, GREETING.format(2)), *requests, (106, "other"))
    assert find_opener([tmp_path], 105_010, {71: 100_000, 72: second_start_ms}, {}) == 0
