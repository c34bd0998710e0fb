"""Which ignored file a failed check has missed."""

from __future__ import annotations

from pathlib import Path

import pytest

from node.jobs.work.ignored import find_missed
from node.tasks.state.failure_clues import find_clues_untrusted
from tests.support.fakes.trees import write

UNSENT = [".env", "lib/", "shop/_version.py", "conf/local.json"]


@pytest.mark.parametrize(
    ("output", "missed"),
    [
        ("Error: Cannot find module '/worker/tree/lib/marked.esm.js' imported from a.js", ["lib/"]),
        ("Error: Cannot find module '../lib/marked'", ["lib/"]),
        ("ModuleNotFoundError: No module named 'shop._version'", ["shop/_version.py"]),
        ("ImportError: cannot import name '_version' from 'shop'", ["shop/_version.py"]),
        ("FileNotFoundError: [Errno 2] No such file or directory: 'conf/local.json'", ["conf/local.json"]),
        ("cat: .env: No such file or directory", [".env"]),
        ("cannot open /usr/lib/libssl.so: No such file or directory", []),
        ("ModuleNotFoundError: No module named 'yaml'", []),
        ("AssertionError: conf/local.json has 2 keys", []),
    ],
)
def test_only_a_file_that_is_here_and_is_called_missing_counts(tmp_path: Path, output: str, missed: list[str]):
    write(tmp_path, dict.fromkeys((".env", "lib/marked.esm.js", "shop/_version.py", "conf/local.json"), ""))
    assert find_missed(tmp_path, UNSENT, find_clues_untrusted(output.encode()).paths) == missed
