from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.fakes.inbox_machine import Laptop, open_laptop


@pytest.fixture
def laptop(tmp_path: Path) -> Iterator[Laptop]:
    with open_laptop(tmp_path) as opened:
        yield opened
