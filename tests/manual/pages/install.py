"""Scene of start/install.md."""

from __future__ import annotations

from tests.manual.reader import Reader
from tests.manual.scenes import alone, scene


@scene("start/install.md", not_run={"uv tool": "needs a package index; tests/process/cli/test_install.py uses a wheel"})
def install(read: Reader) -> None:
    laptop = alone(read)
    read.rest()
    assert not laptop.home.log_file.exists()
