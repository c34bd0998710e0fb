"""``terminal new`` says when an agent refuses the options after ``--``."""

from pathlib import Path

import pytest

from node.base.home.paths import find_home
from tests.support.fakes.commands import call_here
from tests.support.fakes.daemon import FakeDaemon


@pytest.mark.parametrize(("status", "code"), [("ended", 2), ("needs_you", 0)])
def test_an_agent_that_ends_at_once_is_named(tmp_path: Path, status: str, code: int) -> None:
    opened = {"terminal": "uxosq2n4zysjtbheoro4gnhwm6", "title": "api", "name": "mini"}
    answers = {"terminal.new": opened, "fleet": [{"terminal": opened["terminal"], "status": status, "session": None}]}
    with FakeDaemon(find_home(str(tmp_path), {}), answers):
        ran = call_here(tmp_path, "terminal", "new", "--", "--no-such-option")
    assert (ran.code, "terminal screen uxosq2n4" in ran.err) == (code, bool(code))
