"""When the jobs of a machine do not start, and which model they may ask."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from node.jobs import open as opening
from node.jobs.state.actions import AskModel
from node.jobs.work import model, work
from node.jobs.work.ports import JobSite
from tests.support.fakes.job_home import refused, returning


async def test_no_job_goes_on_while_a_new_version_is_on_trial(monkeypatch):
    monkeypatch.setattr(opening, "IS_TRIAL", True)
    with refused("busy"):
        await opening.open_jobs(None, None)


@pytest.mark.parametrize(("url", "words"), [("http://localhost", "until you confirm it"), ("", "none is set up")])
async def test_no_change_goes_to_a_remote_model_that_the_person_has_not_confirmed(home, monkeypatch, url, words):
    monkeypatch.setattr(model, "complete", returning(b'{"choices": [{"message": {"content": "PASS"}}]}'))
    monkeypatch.setattr(work, "diff_text", returning("+new"))
    home.node.home = SimpleNamespace(gate_dir=str(home.folder))
    home.node.live.current = SimpleNamespace(brain_url=url, brain_model="big:cloud", brain_key_file="")
    question = AskModel(id="m", step="a", question="Is it right?", old="a", new="b")
    judged = await opening._open_work(home.node, None).perform(question, JobSite("job", home.folder))
    assert (judged.passed, words in judged.reasons[0]) == (False, True)
