"""Scenes of the page about jobs, with the real agents."""

from __future__ import annotations

import re
from unittest import mock

from tests.manual.blocks import PAGES
from tests.manual.machines import Machine
from tests.manual.reader import Reader
from tests.manual.scenes import AGENTS, found, scene
from tests.process.jobs import PLANNER, WRITER, Rule, job_models, letter

_PLAN = "".join(
    f'[[task]]\nid = "{name}"\nowns = ["{name}.py"]\nbrief = "Write it."\ntest = "check"\n'
    for name in ("limiter", "routes")
)


def _laptop(read: Reader) -> Machine:
    """Start a laptop that runs its own tasks, and whose agents follow the scripts of jobs."""
    with mock.patch("tests.manual.machines.models", job_models):
        laptop = read.machines["laptop"]
    laptop.sh(
        "printf 'test:\\n\\tpython3 -m unittest\\n' > Makefile && git add -A && git commit -qm 'Add a Makefile' && "
        "hivemesh up -d"
    )
    laptop.ask("config.set", key="runs", value="mine")
    return laptop


@scene("JOBS.md", "Run a task file", needs=(*AGENTS, "make"))
def task_file(read: Reader) -> None:
    laptop = _laptop(read)
    task_file, plan = re.findall(r"(?s)```toml\n(.*?)```", PAGES["JOBS.md"].read_text())[:2]
    laptop.sh("hivemesh job check -", stdin=plan)
    laptop.sh("cat > tasks.toml", stdin=task_file)
    laptop.agents.models.rules += [
        Rule((WRITER,), ["DO echo '# more' >> login.py"]),
        Rule(("Your step: docs",), ["DO echo JWT >> README.md"]),
    ]
    read.values["JOB"] = found(r"job (\w+) is ready: 2 of 2", read.run("--budget-usd"))
    read.run("job accept")
    assert laptop.sh("git show HEAD:README.md").endswith("JWT")


@scene("JOBS.md", "Give a goal", needs=(*AGENTS, "make"))
def goal(read: Reader) -> None:
    laptop = _laptop(read)
    laptop.sh("hivemesh profile edit check 'make test' --anyway")
    laptop.agents.models.rules.append(
        Rule((PLANNER,), [letter("plan.toml", f'decided = ["per account"]\nout_of_scope = []\n{_PLAN}')])
    )
    assert "per account" in read.run("job start", code=5)


@scene("README.md", "Give the fleet a job", needs=(*AGENTS, "make"))
def first_job(read: Reader) -> None:
    laptop = _laptop(read)
    laptop.sh("hivemesh profile edit check true --anyway")
    laptop.agents.models.rules.append(
        Rule((PLANNER,), [letter("plan.toml", f"decided = []\nout_of_scope = []\n{_PLAN}")])
    )
    laptop.agents.models.rules += [
        Rule((WRITER, f"Your step: {name}"), [f"WRITE {name}.py TRIES = 5"]) for name in ("limiter", "routes")
    ]
    read.values["JOB"] = found(r"job approve (\w+)", read.run("job start", code=5))
    read.run("job accept")
    assert laptop.sh("git show HEAD:limiter.py HEAD:routes.py") == "TRIES = 5\nTRIES = 5"
