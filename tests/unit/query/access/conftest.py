from contextlib import closing

import pytest

from query.access.grant_store import Register


@pytest.fixture
def register(tmp_path):
    with closing(Register(tmp_path / "grants.db")) as opened:
        yield opened
