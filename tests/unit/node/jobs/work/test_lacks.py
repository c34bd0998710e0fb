"""What a failed command did not find."""

from __future__ import annotations

import pytest

from node.jobs.work.ended import find_lack_untrusted


@pytest.mark.parametrize(
    ("code", "output", "expected"),
    [
        (127, "sh: 1: uv: not found\n", "the program uv"),
        (126, "sh: 1: ./check.sh: Permission denied\n", "the program ./check.sh"),
        (2, "make: ruff: No such file or directory\nmake: *** [Makefile:2: test] Error 127\n", "the program ruff"),
        (2, "error: Failed to spawn: `mypy`\n", "the program mypy"),
        (101, "error: no such command: `clippy`\n", "the program clippy"),
        (2, "\x1b[31mE   ModuleNotFoundError: No module named 'hypothesis'\x1b[0m\n", "the module hypothesis"),
        (1, "/usr/bin/python3: No module named pytest\n", "the module pytest"),
        (1, "Error [ERR_MODULE_NOT_FOUND]: Cannot find package '@a/b' imported from /x.js\n", "the module @a/b"),
        (1, "# Error: Cannot find module 'ms'\n", "the module ms"),
        (101, "error: no matching package named `serde` found\n", "the module serde"),
        (1, "a.go:3:8: no required module provides package example.com/x; to add it:\n", "the module example.com/x"),
        (1, "E   assert 1 == 2\n1 failed\n", ""),
        (1, "cat: a.txt: No such file or directory\n", ""),
        (2, "E   ModuleNotFoundError: No module named 'shop.cart'\n", ""),
        (1, "Error: Cannot find module './cart'\nError: Cannot find module '/tree/a.js'\n", ""),
    ],
)
def test_a_missing_program_or_package_is_named_and_another_failure_is_not(code, output, expected):
    assert find_lack_untrusted(code, output) == expected
