import pytest

from tests.fakes.gate import Gate


@pytest.fixture
def gate(tmp_path, monkeypatch):
    made = Gate(tmp_path.resolve())
    monkeypatch.setenv("HOME", str(made.home))
    return made
