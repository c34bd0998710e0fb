"""The time that the scan for secrets takes for huge hostile files."""

import time

import pytest

from query.indexing.screen import secret_ranges


@pytest.mark.parametrize(
    "piece",
    [
        "token: ",
        "password",
        "_key= ",
        "login -",
        "a://a:",
        "eyJ-",
        "mysql ",
        "pw\n",
        "-",
        "token" + " " * 99,
        "x-key-",
        "$1$",
        "PASS_",
        "_pw:a   ",
    ],
)
def test_scanning_time_grows_linearly(piece):
    def cpu_s(size):
        began = time.process_time()
        secret_ranges(piece * (size // len(piece)))
        return time.process_time() - began

    assert cpu_s(320_000) < 64 * cpu_s(20_000) + 0.5
