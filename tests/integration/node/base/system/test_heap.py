"""Release of the C heap's free pages."""

from __future__ import annotations

import platform
import subprocess
import sys
from pathlib import Path

import pytest

FRAGMENT = """
import psutil
from node.base.system.heap import release_free_pages
kept = [b"x" * (50_000 + n % 2) for n in range(1_000)][::-100]
before = psutil.Process().memory_info().rss
release_free_pages()
print(before - psutil.Process().memory_info().rss)
"""


@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="needs glibc")
def test_free_pages_between_used_ones_go_back_to_the_system():
    assert int(subprocess.check_output([sys.executable, "-c", FRAGMENT], cwd=Path(__file__).parents[5])) > 40_000_000
