"""The environment that a job asks for."""

import pytest

from node.jobs.work.ports import JobSite
from node.jobs.work.submit import StepSubmitter
from tests.support.fakes.job_lines import make_context
from tests.support.fakes.trees import git, make_repository


@pytest.mark.parametrize("setup", ["auto", "make install"])
async def test_a_job_asks_for_the_python_of_the_clones_virtual_environment(tmp_path, setup):
    top = make_repository(tmp_path / "repo", {"requirements.txt": "flask\n"})
    (top / "env").mkdir()
    (top / "env/pyvenv.cfg").write_text("home = /usr/bin\nversion = 3.11.2\n")
    submitter, commit = StepSubmitter(make_context(tmp_path)), git(top, "rev-parse", "HEAD").strip()
    _, auto_setup = await submitter._environment(JobSite("job", top, setup=setup), commit, "")
    assert auto_setup.python == "3.11"
