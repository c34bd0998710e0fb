from contextlib import closing

import pytest

from mesh.base.clock import Now
from query.access.grant_store import Register


@pytest.fixture
def register(tmp_path):
    with closing(Register(tmp_path / "grants.db")) as opened:
        yield opened


@pytest.fixture
def noon() -> Now:
    return Now(1_900_000_000_000 // 86_400_000 * 86_400_000 + 43_200_000, 0.0)
