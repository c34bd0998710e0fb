import pytest

from node.gate import decide, memory, repository
from tests.fakes.gate import Gate


@pytest.fixture
def gate(tmp_path, monkeypatch):
    made = Gate(tmp_path.resolve())
    monkeypatch.setenv("HOME", str(made.home))
    for module, limit in ((repository, "GIT_S"), (memory, "LOCK_S"), (decide, "MATCH_CPU_S")):  # load must change no verdict
        monkeypatch.setattr(module, limit, 60)
    return made
