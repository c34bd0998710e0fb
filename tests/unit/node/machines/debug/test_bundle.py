"""A bundle for a bug report has no name, path, address or secret."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from node.base.home.paths import find_home
from node.machines.debug import collect
from node.machines.debug.fields import Fields
from node.machines.debug.templates import Templates
from tests.support.fakes.trees import write

SECRET = "T0PSECRET"
SOURCE = 'def dial(name):\n    raise OSError(f"the machine {name} was not reached")\n'


@pytest.fixture
def templates(tmp_path: Path) -> Templates:
    write(tmp_path / "source", {"node/dial.py": SOURCE})
    return Templates(tmp_path / "source")


def test_logs_settings_and_checks_keep_only_the_words_of_the_source(
    tmp_path: Path, templates: Templates, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(collect, "Templates", lambda *_: templates)
    monkeypatch.setattr(collect, "_system", lambda _: {})
    home, message = find_home(str(tmp_path / "home"), {}), f"the machine {SECRET} was not reached"
    traceback = f'File "/home/{SECRET}/x.py", line 1, in {SECRET}\nOSError: {message}'
    line = {"at": SECRET, "level": SECRET, "room": SECRET, "text": message, "error": traceback}
    write(home.log_file.parent, {home.log_file.name: json.dumps(line), "stderr.log": traceback})
    home.config_file.write_text(f'name = "{SECRET}"\nadvertise = ["{SECRET}.example:1"]\ntasks.slots = 3\n')
    bundle: Any = collect.collect(home, {}, dict, lambda: [{"check": SECRET, "found": message, "new field": SECRET}])
    assert SECRET.lower() not in json.dumps(bundle).lower()
    assert (bundle["log"][0]["text"], bundle["settings"]["tasks.slots"]) == ("the machine … was not reached", 3)


def test_machines_are_numbered_and_addresses_only_classified(templates: Templates) -> None:
    peer = {"node": SECRET, "name": SECRET, "mine": SECRET, "addresses": ["192.168.7.9:9847"]}
    assert Fields(templates).peers([peer]) == [{"node": "machine 1", "mine": None, "addresses": ["private IPv4:9847"]}]
