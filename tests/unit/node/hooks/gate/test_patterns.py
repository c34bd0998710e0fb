"""Patterns of paths."""

from node.hooks.gate.path_patterns import Places
from node.hooks.gate.patterns import match_path


def test_one_star_stays_in_a_name_and_two_cross_folders():
    paths = ("a/b.py", "a/c/b.py", "a/b.pyc", "c/a/b.py")
    assert [match_path("a/*.py", path) for path in paths] == [True, False, False, False]
    assert [match_path("a/**/*.py", path) for path in paths] == [True, True, False, False]
    assert not match_path("**/a/" * 50 + "b", "a/" * 500)


def test_an_allowed_pattern_has_one_base():
    places = Places("/nowhere", ["/nowhere/shop", "/nowhere/other"])
    paths = ("/nowhere/a/b", "/nowhere/shop/a/b", "/nowhere/other/a/b")
    assert [[path for path in paths if places.holds(pattern, path)] for pattern in ("~/a", "a/**", "/a/**")] == [
        [paths[0]],
        [paths[1]],
        [],
    ]
