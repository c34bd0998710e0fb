from __future__ import annotations

import pytest

from node.base.system.build import build_of, compare, label, software, takes_updates


@pytest.mark.parametrize(
    ("theirs", "found"),
    [
        ("hivemesh 0.1.0", "older"),
        ("hivemesh 0.10.0+aaaaaaaa", "newer"),
        ("hivemesh 0.2.0+bbbbbbbb", "other_build"),
        ("hivemesh 0.2.0+aaaaaaaa", "same"),
        ("hivemesh 0.2.0", "same"),
        ("hivemesh ٠.٢.٠", "unknown"),
        (None, "unknown"),
    ],
)
def test_versions_are_compared_by_number_and_then_by_build(theirs: str | None, found: str) -> None:
    assert compare(theirs, label("0.2.0", "a" * 16)) == found


def test_only_the_first_release_takes_no_updates() -> None:
    assert not takes_updates("hivemesh 0.1.0")
    assert takes_updates(software())


def test_a_build_ignores_what_installers_add() -> None:
    rows = ["hivemesh/__main__.py,sha256=a,1", "hivemesh/packages/node/app.py,sha256=b,2"]
    added = [
        "../../../bin/hivemesh,sha256=c,3",
        "hivemesh/packages/node/__pycache__/app.cpython-311.pyc,,",
        "hivemesh/packages/six.py,,",
    ]
    assert build_of([*added, *(row + "\r\n" for row in reversed(rows))]) == build_of(rows) != build_of(rows[:1])
