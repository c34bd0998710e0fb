"""Tests of the reason why the last run of a node ended."""

from __future__ import annotations

import logging
from pathlib import Path
from unittest.mock import patch

import pytest

from node.base.home.last_run import read_last_run
from node.base.home.log import open_log
from node.base.home.paths import find_home
from tests.support.fakes.commands import call_here

BROKEN = ExceptionGroup("nursery", [ExceptionGroup("inner", [ValueError("a surrogate\ud83d")])])


def run(path: Path, *texts: str, broken: bool = False) -> None:
    """Write the log of one run."""
    # Without pytest's handlers: its workers cannot send a report that contains a surrogate.
    with patch.object(logging.getLogger(), "handlers", []), open_log(path, "info", 1 << 20):
        log = logging.getLogger("node")
        for text in ("starting, pid 12", *texts):
            log.info("%s", text)
        if broken:
            log.error("the node failed", exc_info=BROKEN)


@pytest.mark.parametrize(
    ("texts", "broken", "why"),
    [
        (("link is up", "stopped"), False, ""),
        (("stopped: the disk is full",), False, "failed: the disk is full"),
        (("link is up",), False, "was killed, or this machine was restarted"),
        (("link is up",), True, r"failed: ValueError: a surrogate\ud83d"),
    ],
)
def test_status_and_doctor_show_why_the_last_run_ended(tmp_path: Path, texts: tuple[str, ...], broken: bool, why: str):
    log_file = find_home(str(tmp_path), {}).log_file
    log_file.parent.mkdir(parents=True)
    run(log_file, "stopped")
    run(log_file, *texts, broken=broken)
    last = read_last_run(find_home(str(tmp_path), {}))
    assert (last.why if last else "").replace("\ud83d", r"\ud83d") == why
    for command in ("status", "doctor"):
        out = "".join(call_here(tmp_path, command)[1:])
        assert (f"the last run {why}" in out) == bool(why)
        assert (str(log_file) in out) == bool(why)


def test_without_a_readable_log_nothing_is_reported(tmp_path: Path):
    home = find_home(str(tmp_path), {})
    assert read_last_run(home) is None
    home.log_file.parent.mkdir()
    home.log_file.write_bytes(b"\xff\n[]\n{}\nnull\n" + b"[" * 60_000)
    assert read_last_run(home) is None


def test_a_kill_is_seen_also_when_the_start_has_left_the_log(tmp_path: Path):
    (tmp_path / "run").mkdir()
    (tmp_path / "run/lock").write_text("12")
    assert read_last_run(find_home(str(tmp_path), {})).how == "killed"
