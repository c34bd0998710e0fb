from pathlib import Path

import pytest

from tests.support.fakes.web_routes import Web


@pytest.fixture
def web(tmp_path: Path) -> Web:
    return Web(tmp_path)
