"""Whatever another machine can call or answer has a declared effect, from which the test of pairs takes its actions."""

from __future__ import annotations

from dataclasses import replace

import pytest

from node.base.peers.purposes import PURPOSES
from node.jobs import fleet_jobs
from tests.process.web.rights import declared


def test_everything_that_another_machine_can_call_or_answer_is_declared() -> None:
    problems = declared.undeclared()
    assert not problems, declared.HOW + "\n".join(problems)


def test_an_undeclared_operation_or_channel_is_found(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(fleet_jobs, "STEERING", fleet_jobs.STEERING | {"job.publish"})
    monkeypatch.setattr(declared, "PURPOSES", (*PURPOSES, replace(PURPOSES[0], name="new")))
    assert {"add 'job.publish' to JOB_OPERATIONS", "add 'new' to CHANNELS"} <= set(declared.undeclared())


def test_each_guarded_effect_names_its_test() -> None:
    effects = [effect for requests in declared.CHANNELS.values() for effect in requests.values()]
    effects += [effect for of_file in declared.ITEMS.values() for effect in of_file]
    files = {effect.tried_in for effect in effects if isinstance(effect, declared.Guarded)}
    assert [file for file in files if not (declared.ROOT / file).is_file()] == []
