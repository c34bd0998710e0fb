"""A check from a CI file does in ``sh`` what its script does in CI's bash; older checks that do not are found."""

from __future__ import annotations

import os
import subprocess
from textwrap import indent

import pytest

from node.jobs.plan.profile import Profile
from node.jobs.profile.detect.ci import all_of
from node.jobs.profile.detect.files import Files, read_files
from node.jobs.profile.detect.lost_meaning import lost_meaning
from node.jobs.profile.record import Record, Version
from node.jobs.profile.store import ProfileStore
from node.jobs.state.events import Ended
from tests.unit.node.jobs.profile.test_profile_detect import checks
from tests.unit.node.jobs.profile.test_profiles import ignore, opened, with_machine

CI = ".github/workflows/ci.yml"
RUNNER = (
    '#!/bin/sh\n{ printf "<%s>" "$PWD" "$STRICT" "$@"; echo; } >>"$LOG"\n'
    'for one; do [ "$one" != "$RED" ] || exit 1; done\n'
)
SCRIPTS = [
    "pytest a  # the quick ones\npytest b",
    "pytest a  # then install && deploy\npytest b '#' x#y",
    "set -o pipefail\npytest a 2>&1 | tee log\npytest b |\n  sort",
    "set -euo pipefail\npytest a | sort\nset +o pipefail\npytest b | sort",
    "pytest a; pytest b; echo done",
    "pytest a &>log\npytest b >& log",
    "pytest {a,b}",
    "cd web && pytest a || exit 1\npytest b",
    "pushd web\npytest a\npopd\ncd 'web'; cd -\npytest b",
    "(cd web; pytest a)\n{ pytest b; echo ok; }",
    "set -o pipefail\n(pytest a; pytest b) | tee log",
    'cd web\ncd "$GITHUB_WORKSPACE"\npytest a',
    "export STRICT='-W error'\npytest a\nunset STRICT\npytest b",
    "pytest a || { echo failed; exit 1; }\npytest b || pytest b --lf",
    "cat >log <<EOF\npytest b\nEOF\npytest a",
    "echo 'first\npytest b\n'\npytest a 'x && echo y'",
    "pytest a\nif [ -f x ]; then\n  echo x\nfi\npytest b",
    "pytest \\\n  a &&\n  time pytest x\\\ny b",
    "pytest a\nexit 0\npytest b",
    "shopt -s nullglob\npytest a *.none",
    "pytest 1\npytest 2\npytest 3\npytest a\npytest b",
]


def workflow(script: str, more: str = "", style: str = "|") -> dict[str, str]:
    step = f"run: {style}\n{indent(script, '  ')}\n{more}"
    return {CI: f"jobs:\n  build:\n    steps:\n      - name: x\n{indent(step, ' ' * 8)}\n"}


@pytest.fixture
def behaviour(tmp_path):
    """Run a shell with no test, test a and test b failing; returns each verdict with the tests that ran."""
    (tmp_path / "web").mkdir()
    (tmp_path / "pytest").write_text(RUNNER)
    (tmp_path / "pytest").chmod(0o755)
    log = tmp_path / "ran"
    env = {"PATH": f"{tmp_path}:{os.environ['PATH']}", "LOG": str(log), "GITHUB_WORKSPACE": str(tmp_path)}

    def run(*argv: str) -> list[tuple[bool, str]]:
        found = []
        for red in ("none", "a", "b"):
            log.write_text("")
            done = subprocess.run(argv, cwd=tmp_path, env=env | {"RED": red}, capture_output=True, check=False)
            found.append((done.returncode == 0, log.read_text()))
        assert [passed for passed, _ in found[:2]] == [True, False]
        return found

    return run


def files(texts: dict[str, str]) -> Files:
    return Files({name: text.encode() for name, text in texts.items()})


@pytest.mark.parametrize("script", SCRIPTS)
def test_a_check_runs_and_fails_as_its_step_does(behaviour, script):
    check = checks(workflow(script))[0]
    assert behaviour("sh", "-c", all_of([check, "true # linter", "true"])) == behaviour("bash", "-ec", script)
    assert lost_meaning(check, files(workflow(script))) == ""


@pytest.mark.parametrize(
    "texts",
    [
        workflow("pytest a |\nsort\n\npytest\nb", "shell: bash\nworking-directory: web\nenv:\n  STRICT: 1", ">"),
        {
            ".gitlab-ci.yml": "variables:\n  STRICT: '1'\n.web:\n  before_script: [cd web]\n"
            "unit:\n  extends: .web\n  script:\n    - pytest a | sort\n    - pytest b\n"
        },
    ],
)
def test_the_settings_of_a_step_count(behaviour, texts):
    script = "export STRICT=1; cd web; pytest a | sort; pytest b"
    assert behaviour("sh", "-c", checks(texts)[0]) == behaviour("bash", "-eo", "pipefail", "-c", script)


def test_no_check_is_one_that_cannot_fail(behaviour):
    for script in ("pytest || echo failed", "pytest || exit 0", "pytest & sleep 1", "cd $DIR\npytest"):
        assert checks(workflow(script)) == []
    behaviour("sh", "-c", checks(workflow("pytest a | tee log"))[0])


def test_the_services_of_ci_stay_there():
    assert checks(workflow("pytest", "env:\n  DB_HOST: pg\n  A: redis://x\n  B: ${{ secrets.B }}")) == ["pytest"]


@pytest.mark.parametrize(
    ("script", "stored", "cause"),
    [
        (SCRIPTS[0], "pytest a  # the quick ones && pytest b", "comment"),
        ("set -o pipefail\npytest | sort", "(pytest | sort) && mypy", "pipe"),
        ("the file has changed", "pytest 2>&1 | tee log", "pipe"),
        ("pytest; echo done", "pytest; echo done", "goes on"),
        ("pytest || echo no", "pytest || echo no", "goes on"),
        ("pytest &>log", "pytest &>log", "shell"),
        ("export STRICT=1\npytest", "pytest", "variables"),
        ("cd web && pytest a\npytest b", "(cd web && pytest a) && pytest b", "folder"),
    ],
)
def test_a_check_of_an_older_version_is_named(script, stored, cause):
    assert cause in lost_meaning(stored, files(workflow(script)))


@pytest.mark.parametrize("answer", ["detect", "keep"])
async def test_such_a_profile_is_offered_again(tmp_path, nursery, answer):
    async def perform(action, setup):
        return Ended(id=action.id, outcome="failed" if "cargo" in action.command else "ok")

    (tmp_path / CI).parent.mkdir(parents=True)
    (tmp_path / CI).write_text(workflow(SCRIPTS[0])[CI])
    old = Version(Profile("pytest a  # the quick ones && pytest b"), source=CI)
    await ProfileStore(str(tmp_path / "profiles.json")).write(bytes(16).hex(), Record("shop", str(tmp_path), old))
    profiles, around = opened(tmp_path, nursery)
    with_machine(around, perform)
    await profiles.open_cards()
    [item] = around.items.values()
    repository = await profiles.find(tmp_path)
    assert "a comment hides" in (await profiles.show(repository))["why"]
    assert "a comment hides" in (await profiles.warnings(tmp_path))[0]
    await item.settle(answer, "")
    if answer == "detect":
        await profiles.follow(repository, ignore)
        await around.items[item.key].settle("use", "")
    profiles, around = opened(tmp_path, nursery)
    await profiles.open_cards()
    wanted = "pytest a && pytest b" if answer == "detect" else old.profile.check
    assert ((await profiles.current(tmp_path, {})).check, around.items) == (wanted, {})


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("Run the tests with `python manage.py test`, never `pytest`.", ["python manage.py test"]),
        ("| Tests | `bin/rails test` |\n| One | `pytest tests/test_a.py::b` |", ["bin/rails test"]),
        ("Tests:\n\n    $ APP=x python3 tests.py\n", ["APP=x python3 tests.py"]),
        ("```bash\r\ncd api\r\nnpm ci\r\nnpm test  # all\r\nnpm run test:watch\r\n```", ["cd api && npm test"]),
        ("```\ncd a && go test ./...\ncd b && npm test\n```", ["cd a && go test ./...", "cd b && npm test"]),
        ("```sh\nmake test-unit\nmake test\n# a single one\nmake test T=a\n```", ["make test", "make test-unit"]),
        ("```python\nimport pytest\n```\nSee `tests/`, `pytest.ini`, `pytest <file>`; `pip install pytest`.", []),
    ],
)
def test_instructions_for_agents_name_the_check(text, expected):
    assert checks({"AGENTS.md": text}) == checks({"CLAUDE.md": text}) == expected


def test_instructions_may_be_a_link_and_make_no_profile_stale(tmp_path):
    (tmp_path / "notes.md").write_text("`make test`")
    (tmp_path / "CLAUDE.md").symlink_to("notes.md")
    assert (read_files(tmp_path).contents, read_files(tmp_path).digests()) == ({"CLAUDE.md": b"`make test`"}, {})
