"""A job gets no ignored files. If its check fails for one, the job names it and blames no test."""

from __future__ import annotations

import json

import pytest

from tests.fakes.trees import write
from tests.process.jobs import WRITER, done, open_job_fleet
from tests.process.jobs.test_profile import GOAL, SCOUT, items, repository
from tests.process.nodes import until

CHECK = "python3 -m unittest"
TEST = "import os, unittest\nclass T(unittest.TestCase):\n    def test_it(self): {}\n"


@pytest.fixture(scope="module")
def fleet(tmp_path_factory):
    with open_job_fleet(tmp_path_factory.mktemp("ignored")) as opened:
        opened.on(WRITER).play(f"WRITE b.txt b\nCOMMIT b\n{done()}")
        yield opened


def project(fleet, name: str, line: str):
    files = {".gitignore": "settings.json\ngenerated.py\n__pycache__\n", "test_a.py": TEST.format(line)}
    top = repository(fleet, name, files)
    write(top, {"settings.json": "{}", "generated.py": "", "__pycache__/a.pyc": ""})
    return top


def test_a_check_that_misses_an_ignored_file_names_it_and_offers_no_fix(fleet):
    top = project(fleet, "reads", "open('settings.json').close()")
    refused = fleet.home.run("job", "profile", "edit", "check", CHECK, "--yes", cwd=top, code=1)
    assert "settings.json, which git ignores" in " ".join(refused.out.split())
    fleet.home.run("job", "profile", "edit", "check", CHECK, "--anyway", cwd=top)
    started = fleet.home.run("job", "start", "--file", "-", "--yes", "--detach", stdin=GOAL, cwd=top)
    assert "ignored files: settings.json, generated.py\n" in started.err
    [item] = until("the job asks", lambda: items(fleet, "reads"), 120)
    assert ("settings.json" in item["what"], item["options"]) == (True, ["retry", "accept", "cancel"]), item
    assert "generated.py" not in json.dumps(item)


def test_a_detection_names_the_ignored_module_and_not_the_dependencies(fleet):
    top = project(fleet, "imports", "import generated")
    fleet.on(SCOUT).play(f'LETTER profile.toml check = "{CHECK}"')
    fleet.start(GOAL, "--yes", cwd=top)
    [item] = until("the job asks", lambda: items(fleet, "imports"), 120)
    assert "generated.py, which git ignores" in item["command"]
    assert "dependencies" not in item["command"]


def test_a_failure_that_names_no_file_comes_with_the_ignored_files(fleet):
    top = project(fleet, "silent", "assert len([one for one in os.listdir() if one.endswith('json')]) == 1")
    fleet.home.run("job", "profile", "edit", "check", CHECK, "--anyway", cwd=top)
    fleet.start(GOAL, "--yes", cwd=top)
    [item] = until("the job asks", lambda: items(fleet, "silent"), 120)
    assert "ignored files: settings.json, generated.py" in json.dumps(item), item
