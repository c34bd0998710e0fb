"""A CI file means the same in every form of YAML, and what is not understood is named."""

from __future__ import annotations

import subprocess
import sys

import pytest
import yaml

from node.jobs.plan.profile import Profile
from node.jobs.profile.detect import yaml_values
from node.jobs.profile.detect.candidates import find_candidates_untrusted
from node.jobs.profile.detect.files import FILE_BYTES_MAX
from node.jobs.profile.record import Record, Version
from node.jobs.profile.store import ProfileStore
from node.jobs.state.events import Ended
from tests.unit.node.jobs.profile.test_ci_meaning import files
from tests.unit.node.jobs.profile.test_profiles import ignore, opened, with_machine

GITLAB = ".gitlab-ci.yml"
CHECK = "(cd web && A=1 pytest a) && (cd web && A=1 pytest b)"
FORMS = {
    "plain": "test:\n  variables:\n    A: 1\n  script:\n    - cd web\n    - pytest a\n    - pytest b\n",
    "alias": ".a: &a\n  - cd web\n  - pytest a\ntest:\n  variables:\n    A: 1\n  script:\n    - *a\n    - pytest b\n",
    "merge": ".x: &x\n  variables: {A: 1}\n.y: &y\n  variables: {A: 2}\n  before_script: cd web\n  script: pytest c\n"
    "test:\n  <<: [*x, *y]\n  script: [pytest a, pytest b]\n",
    # GitLab differs from the YAML standard here.
    "late merge": ".x: &x\n  script: [cd web, pytest a, pytest b]\n"
    "test:\n  variables: {A: 1}\n  script: pytest c\n  <<: *x\n",
    "flow": '{"test": {"variables": {"A": "1"},\n "script": [["cd web", ["pytest a"]],\n "pytest b"]}}',
    "extends": ".x:\n  variables: {A: 1}\n  script: [pytest a, pytest b]\n.y:\n  extends: .x\n  variables: {HOME: /x}\n"
    "test:\n  extends: [.y]\ndefault:\n  before_script: [cd web]\n",
    "reference": ".x:\n  v: {A: 1}\n  s: [cd web, pytest a]\n"
    "test:\n  variables: !reference [.x, v]\n  script:\n    - !reference [.x, s]\n    - pytest b\n",
    "inherit": "variables: {A: {value: 1}, B: 2}\ndefault: {before_script: cd other}\n"
    "test:\n  inherit: {default: false, variables: [A]}\n  script: [cd web, pytest a, pytest b]\n",
    "header": "spec: {}\n---\n.a: &a pytest c\n.b: &a pytest a\n"
    "test: {variables: {A: 1}, script: [cd web, *a, pytest b]}",
    "github": "env: &e {A: 1}\njobs:\n  test:\n    defaults: {run: {working-directory: web}}\n"
    "    steps: [&s {run: pytest a, env: *e}, {<<: *s, run: pytest b}]\n",
}
LAUGHS = "a0: &a0 [x, x]\n" + "".join(f"a{n}: &a{n} [*a{n - 1}, *a{n - 1}]\n" for n in range(1, 60))
DOUBLING = "".join(f".a{n}:\n  extends: [.a{n + 1}, .a{n + 1}]\n" for n in range(30)) + "test: {extends: .a0}"


@pytest.fixture(params=["fastest", "pure Python"])
def parser(request, monkeypatch):
    if request.param != "fastest":
        monkeypatch.setattr(yaml_values, "_Parser", yaml.BaseLoader)


@pytest.mark.usefixtures("parser")
@pytest.mark.parametrize("form", FORMS)
def test_each_form_gives_the_same_check(form):
    candidates = find_candidates_untrusted(files({GITLAB: FORMS[form]}))
    assert (candidates.checks[0].command, candidates.unread) == (CHECK, ())


@pytest.mark.parametrize("form", ["plain", "alias", "merge", "flow", "extends", "github"])
def test_the_values_are_those_of_pyyamls_own_loader(form):
    text = FORMS[form].replace(": 1", ": '1'").replace(": 2", ": '2'")
    assert yaml_values.read_yaml(text).value == yaml.safe_load(text)


@pytest.mark.usefixtures("parser")
@pytest.mark.parametrize(
    ("text", "part", "why"),
    [
        ("test:\n  script: [pytest\nmore: 1", GITLAB, "not valid YAML in line 3"),
        ("test:\n  script: *gone", GITLAB, "*gone has no anchor"),
        ("test: &a\n  script: *a", GITLAB, "*a has no anchor"),
        ("test: \x1b", GITLAB, "character"),
        (LAUGHS, GITLAB, "expand to more than"),
        (DOUBLING, GITLAB, "too many values"),
        (f"s: &s {{steps: [{'a,' * 999}]}}\njobs: {{{''.join(f'j{n}: *s,' for n in range(300))}}}", GITLAB, "too many"),
        ("[" * 100 + "]" * 100, GITLAB, "deeper than"),
        ("[" * 100_000, GITLAB, "not read"),
        ("#" * FILE_BYTES_MAX, GITLAB, "KiB or more"),
        ("test: {extends: test}", GITLAB, "cycle"),
        ("test: {script: [!reference [test, script]]}", GITLAB, "cycle"),
        (f".a: &a {'x' * 100_000}\ntest: {{script: [{'*a, ' * 9}]}}", GITLAB, "scripts have more than"),
        ("include: [{local: ci/unit.yml}]", "include ci/unit.yml", "not read"),
        ("test: {extends: .shared, script: pytest}", "extends .shared", "not defined"),
        ("test: {script: [!reference [.shared, script], pytest]}", "!reference [.shared, script]", "not defined"),
        ("test:\n  script:\n    - pytest -k a: b", "job test", "needs quotes"),
        ("jobs: {a: {steps: [{uses: ./.github/actions/test}]}}", "uses ./.github/actions/test", "not read"),
        ("jobs: {test: {uses: org/ci/go.yml@v1}}", "uses org/ci/go.yml@v1", "not read"),
    ],
    ids=lambda text: text[:20],
)
def test_what_is_not_understood_is_named(text, part, why):
    assert why in dict(find_candidates_untrusted(files({GITLAB: text})).unread)[part]


async def stored_by_0_4_0(tmp_path, nursery, text, check):
    async def perform(action, setup):
        return Ended(id=action.id, outcome="failed" if "cargo" in action.command else "ok")

    (tmp_path / GITLAB).write_text(text)
    old = Version(Profile(check), source=GITLAB, lost="")
    await ProfileStore(str(tmp_path / "profiles.json")).write(bytes(16).hex(), Record("shop", str(tmp_path), old))
    profiles, around = opened(tmp_path, nursery)
    with_machine(around, perform)
    await profiles.open_cards()
    return profiles, around


@pytest.mark.parametrize("answer", ["detect", "keep"])
@pytest.mark.parametrize(
    ("form", "check", "cause"),
    [
        ("alias", "A=1 pytest b", "another folder"),
        ("extends", "(cd web && B=2 pytest a) && (cd web && B=2 pytest b)", "variables of CI"),
        ("merge", "pytest a && pytest b", "another folder"),
        ("alias", "cd web && A=1 pytest b", "lacks CI's command `cd web && A=1 pytest a`"),
    ],
)
async def test_a_stored_check_that_lost_something_is_offered_once(tmp_path, nursery, form, check, cause, answer):
    profiles, around = await stored_by_0_4_0(tmp_path, nursery, FORMS[form] + "include: more.yml\n", check)
    [item] = around.items.values()
    assert cause in (await profiles.warnings(tmp_path))[0]
    await item.settle(answer, "")
    if answer == "detect":
        repository = await profiles.find(tmp_path)
        await profiles.follow(repository, ignore)
        assert "include more.yml" in [part["command"] for part in (await profiles.show(repository))["left_out"]]
        await around.items[item.key].settle("use", "")
    profiles, around = opened(tmp_path, nursery)
    await profiles.open_cards()
    assert ((await profiles.current(tmp_path, {})).check, around.items) == (CHECK if answer == "detect" else check, {})


@pytest.mark.parametrize(("form", "check"), [("plain", "cd web && A=1 pytest b"), ("alias", CHECK)])
async def test_a_stored_check_that_was_read_right_stays_in_silence(tmp_path, nursery, form, check):
    _, around = await stored_by_0_4_0(tmp_path, nursery, FORMS[form], check)
    assert around.items == {}


def test_pyyaml_is_loaded_only_to_read_a_file():
    script = "import sys, node.jobs.profile.profiles; sys.exit('yaml' in sys.modules)"
    assert subprocess.run([sys.executable, "-c", script], check=False).returncode == 0
