import pytest

from node.hooks.gate import decide, repository, seen_repository_rules
from tests.support.fakes.gate import Gate


@pytest.fixture
def gate(tmp_path, monkeypatch):
    made = Gate(tmp_path.resolve())
    monkeypatch.setenv("HOME", str(made.home))
    # load must change no verdict
    for module, limit in ((repository, "GIT_S"), (seen_repository_rules, "LOCK_S"), (decide, "MATCH_CPU_S")):
        monkeypatch.setattr(module, limit, 60)
    return made
