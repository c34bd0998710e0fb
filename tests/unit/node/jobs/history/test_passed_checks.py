"""The checks that run again although they have passed on the same files."""

from __future__ import annotations

from contextlib import closing
from types import SimpleNamespace

import pytest

from mesh.base.db import Database
from node.jobs.history.passed_checks import Passes
from node.jobs.history.store import Origin
from node.jobs.state.actions import RunCommand
from node.jobs.state.events import Ended
from node.tasks.state.history_schema import SCHEMA
from tests.support.fakes.job_home import returning


@pytest.mark.parametrize("why", ["", "has_carry", "is_unproved", "must_run", "no check"])
async def test_only_an_agreed_check_that_rests_on_its_files_alone_is_spared(tmp_path, why):
    origin = Origin("job", "repository", "shop", str(tmp_path))
    marks = {"is_check": why != "no check", "is_unproved": why == "is_unproved", "must_run": why == "must_run"}
    action = RunCommand(id="c", step="a", commit="commit", command="make", **marks)
    with closing(Database(tmp_path / "tasks.db", [SCHEMA], durable=False)) as database:
        passes = Passes(database, SimpleNamespace(run=returning(b"tree")), lambda: 1)
        await passes.keep(origin, action, None, "linux", Ended(id="c", outcome="ok", has_carry=why == "has_carry"))
        assert (await passes.find(origin, action, None) is None) == bool(why)
