"""A profile names what the CI jobs of its check run, and the check does not."""

from __future__ import annotations

import json

import pytest

from node.jobs.profile.detect.ci_omitted import OMITTED_MAX, omitted_commands
from node.jobs.state.events import Ended
from tests.support.fakes.secrets import CANARY
from tests.unit.node.jobs.profile.test_ci_meaning import files
from tests.unit.node.jobs.profile.test_profiles import ignore, opened, with_machine

GITLAB = ".gitlab-ci.yml"
PREPARED = """\
.prep: &prep [mkdir -p out, echo ready > out/flag]
unit:
  variables: {MODE: strict}
  before_script: [*prep, pip install -e .]
  script: ["python3 -m unittest -q", 'python3 check_extra.py', twine upload dist/*]
release:
  script: [./ship.sh]
"""


def omitted(check: str, *script: str, **keys: list[str]) -> list[str]:
    return list(omitted_commands(check, files({GITLAB: json.dumps({"unit": {"script": script, **keys}})})))


async def test_a_detection_names_the_rest_of_the_job_and_does_not_run_it(tmp_path, nursery):
    commands = []

    async def perform(action, setup):
        commands.append(action.command)
        return Ended(id=action.id, outcome="ok")

    (tmp_path / GITLAB).write_text(PREPARED)
    profiles, around = opened(tmp_path, nursery)
    with_machine(around, perform)
    repository = await profiles.find(tmp_path)
    profiles.detect(repository)
    await profiles.follow(repository, ignore)
    left_out = {part["command"]: part["why"] for part in (await profiles.show(repository))["left_out"]}
    named = ["mkdir -p out", "echo ready > out/flag", "python3 check_extra.py", "twine upload dist/*"]
    assert left_out == dict.fromkeys(named, "in job unit of .gitlab-ci.yml, but not in the check")
    assert "MODE=strict python3 -m unittest -q" in commands
    assert "twine" not in str(commands)


@pytest.mark.parametrize(
    ("line", "named"),
    [
        ("echo 'a > b' >&2; export A; set -x; ls; python --version; B=1", []),
        ("npm ci && yarn --frozen-lockfile; sudo apt-get -y install a; python3 -m pip install b", []),
        ("echo A=1 >> $GITHUB_ENV", ["echo A=1 >> $GITHUB_ENV"]),
        ("export A=$(./make-key)", ["export A=$(./make-key)"]),
        ("if true; then ./gen; fi; ./serve &", ["./gen", "./serve"]),
        ("cd web; pytest; cat a | ./load", ["cd web && pytest", "cd web && cat a | ./load"]),
        ("make install", ["make install"]),
        ("./a 'b", ["a part of job unit that is not understood"]),
    ],
)
def test_only_installs_and_commands_without_effect_are_not_named(line, named):
    assert omitted("pytest", "pytest", line) == named


def test_a_command_that_the_check_has_in_another_form_is_not_named():
    check = "bash -o pipefail -c 'pytest | tee log' && flake8 --extend-exclude=.venv src"
    assert omitted(check, "pytest | tee log", "flake8 src", after_script=["./report"]) == ["./report"]


def test_steps_of_github_are_named_and_a_release_job_is_no_source():
    steps = [{"run": "./gen"}, {"run": "pytest"}, {"name": "Seed", "shell": "python", "run": "print()"}]
    jobs = {"test": {"steps": steps}, "release": {"steps": [{"name": "test", "run": "pytest\n./ship"}]}}
    workflow = files({".github/workflows/ci.yml": json.dumps({"jobs": jobs})})
    assert list(omitted_commands("pytest", workflow)) == ["./gen", "step Seed"]


def test_commands_beyond_the_limit_are_counted():
    named = omitted("pytest", "pytest", *(f"./step {number}" for number in range(OMITTED_MAX + 2)))
    assert named[OMITTED_MAX:] == ["2 more commands"]


def test_an_omitted_command_is_named_without_its_secret():
    [named] = omitted("pytest", "pytest", f"./seed password={CANARY}")
    assert (named.startswith("./seed"), CANARY in named) == (True, False)
