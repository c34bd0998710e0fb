"""The scene of the guide to jobs."""

from __future__ import annotations

import os
import shutil
import sys
from unittest import mock

from tests.manual.blocks import PAGES
from tests.manual.reader import Reader
from tests.manual.scenes import alone, found, scene
from tests.process.jobs import PLANNER, WRITER, Rule, job_models, letter
from tests.support.fakes import scripted_agent

_PLAN = """decided = ["per account, not per address"]
out_of_scope = ["captcha"]
task = [
    { id = "limiter", owns = ["limiter.py"], brief = "Count the tries of each account.", test = "check" },
    { id = "routes", owns = ["routes.py"], brief = "Refuse the sixth try.", test = "check" },
]
"""
_CI = "on: push\njobs:\n  test:\n    steps:\n      - run: python3 -m unittest\n"
_TOML = r"(?s)```toml\n(.*?)```"


@scene("guides/jobs.md", needs=("bwrap",))
def jobs(read: Reader) -> None:
    """The agents are light stand-ins; ``tests/process/jobs`` also runs jobs with the real ones."""
    with mock.patch("tests.manual.machines.models", job_models):
        laptop = read.machines["laptop"]
    for agent in ("claude", "codex"):
        shutil.copy(scripted_agent.__file__, laptop.programs / agent).chmod(0o755)
    (laptop.programs / "python3").symlink_to(os.path.realpath(sys.executable))
    laptop.agents.models.rules += [
        Rule((PLANNER,), [letter("plan.toml", _PLAN)]),
        *(
            Rule((WRITER, f"Your step: {name}"), [f"WRITE {name}.py TRIES = 5"])
            for name in ("limiter", "routes", "auth", "docs")
        ),
    ]
    # Without it, the proposal would depend on whether this machine has pytest.
    laptop.sh(
        "mkdir -p .github/workflows && cat >.github/workflows/test.yml && git add -A && git commit -qm CI", stdin=_CI
    )
    alone(read)
    read.run("job start", code=5)
    read.run("job accept")
    assert laptop.sh("git show HEAD:limiter.py HEAD:routes.py") == "TRIES = 5\nTRIES = 5"
    laptop.sh("hivemesh job file check -", stdin=found(_TOML, PAGES["reference/job-files.md"].read_text()))
    (laptop.shop / "tasks.toml").write_text(found(_TOML, PAGES["guides/jobs.md"].read_text()))
