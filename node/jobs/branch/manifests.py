"""Puts the parts of a manifest that steer checks back to an earlier version, and keeps the rest, such as new
dependencies.
"""

from __future__ import annotations

import configparser
import io
import json
import re
from collections import Counter
from collections.abc import Callable, Mapping
from typing import Any

from node.base.system.toml import parse_toml_untrusted
from node.jobs.plan.file_kinds import BUILD_FILES

_JSON_KEYS = (
    "scripts",
    "tasks",
    "config",
    "workspaces",
    "jest",
    "mocha",
    "ava",
    "tap",
    "c8",
    "nyc",
    "babel",
    "eslintConfig",
    "wireit",
    "test",
    "lint",
    "exclude",
)
_PYPROJECT_KEYS = (
    "tool.pytest",
    "tool.coverage",
    "tool.tox",
    "tool.nox",
    "tool.mypy",
    "tool.pyright",
    "tool.ruff",
    "tool.pylint",
    "tool.flake8",
    "tool.black",
    "tool.isort",
    "tool.poe",
    "tool.taskipy",
    "tool.pdm.scripts",
    "tool.rye.scripts",
    "tool.pixi.tasks",
    "tool.hatch.envs",
    "tool.importlinter",
    "project.entry-points.pytest11",
    "project.scripts.pytest",
    "tool.poetry.plugins.pytest11",
    "tool.poetry.scripts.pytest",
)
_CARGO_KEYS = (
    "test",
    "bin",
    "lints",
    "package.autotests",
    "package.autolib",
    "package.autobins",
    "lib.test",
    "lib.doctest",
    "lib.harness",
    "lib.path",
    "features.default",
    "profile.test",
    "profile.dev.debug-assertions",
    "profile.dev.overflow-checks",
    "workspace.members",
    "workspace.default-members",
    "workspace.exclude",
    "workspace.lints",
)
_SECTIONS = ("tool:", "coverage:", "aliases", "flake8", "mypy", "tox:", "testenv", "nosetests", "pycodestyle", "isort")
_DEPENDENCY = re.compile(
    r"<dependency>(?:(?!<dependency>).){0,2000}?</dependency>|^[ "
    r"\t]{0,40}(?:test(?:Implementation|CompileOnly|RuntimeOnly)\b|<PackageReference\b)[^\n]*",
    re.DOTALL | re.MULTILINE,
)
_ABOUT_TESTS = re.compile(r"test|check|junit|surefire|failsafe|<module>|include|add_subdirectory", re.IGNORECASE)
_SWITCH = re.compile(
    r"skip|ignore.?fail|failureignore|exclude|<include|enabled|disable|onlyif|will_fail|ndebug|test.{0,20}dir|filter|"
    r"false|return|<!--|/\*",
    re.IGNORECASE,
)
_ABSENT = object()


def is_manifest(name: str) -> bool:
    """Return whether a file with this name has both parts that steer checks and others."""
    return name in _FORMATS or bool(BUILD_FILES.fullmatch(name))


def restore_checks_untrusted(name: str, old: str, new: str) -> str:
    """Return a manifest with the steering parts of ``old`` and the rest of ``new``.

    Returns:
        ``new`` itself if these parts are equal, and ``old`` itself if nothing else differs or a version cannot be read.
    """
    if name not in _FORMATS:
        return old if _switches_tests(old, new) else new
    read, write, keys = _FORMATS[name]
    try:
        before, after, restored = read(old), read(new), read(new)
        for key in keys(before, after):
            _restore(before, restored, key)
        return new if restored == after else old if restored == before else write(restored)
    except (ValueError, RecursionError, configparser.Error):
        return old


def _restore(before: object, after: dict[str, Any], key: list[str]) -> None:
    name, *below = key
    value = before.get(name, _ABSENT) if isinstance(before, dict) else _ABSENT
    if not below or not isinstance(after.get(name, {}), dict):
        after.pop(name, None)
        if value is not _ABSENT:
            after[name] = value
        return
    inner = after.get(name, {})
    had_keys = bool(inner)
    _restore(value, inner, below)
    if inner:
        after[name] = inner
    elif had_keys and value is _ABSENT:
        del after[name]


def _switches_tests(old: str, new: str) -> bool:
    """Judge a build file that is a program by its lines: one about tests went, or one came that can switch something
    off.
    """
    before, after = (Counter(line.strip() for line in _DEPENDENCY.sub("", text).split("\n")) for text in (old, new))
    return (
        any(map(_ABOUT_TESTS.search, before - after))
        or any(map(_SWITCH.search, after - before))
        or any(map(_SWITCH.search, before - after))
    )


def _read_json(text: str) -> dict[str, Any]:
    found = json.loads(text.removeprefix("\ufeff") or "{}")
    if not isinstance(found, dict):
        raise ValueError("not an object")
    return found


def _read_ini(text: str) -> dict[str, Any]:
    parser = configparser.RawConfigParser(default_section="\0")
    parser.read_string(text)
    return {name: dict(parser[name]) for name in parser.sections()}


def _write_ini(sections: Mapping[str, Any]) -> str:
    parser, text = configparser.RawConfigParser(default_section="\0"), io.StringIO()
    parser.read_dict(sections)
    parser.write(text)
    return text.getvalue()


def _write_toml(table: Mapping[str, Any], above: tuple[str, ...] = ()) -> str:
    lines = [f"[{'.'.join(map(_toml_key, above))}]\n"] if above else []
    lines += [
        f"{_toml_key(key)} = {_toml_value(value)}\n" for key, value in table.items() if not isinstance(value, dict)
    ]
    return "".join(
        (*lines, *("\n" + _write_toml(value, (*above, key)) for key, value in table.items() if isinstance(value, dict)))
    )


def _toml_key(key: str) -> str:
    return key if re.fullmatch(r"[A-Za-z0-9_-]+", key) else _toml_value(key)


def _toml_value(value: object) -> str:
    if isinstance(value, dict):
        return "{" + ", ".join(f"{_toml_key(key)} = {_toml_value(one)}" for key, one in value.items()) + "}"
    if isinstance(value, list):
        return "[" + ", ".join(map(_toml_value, value)) + "]"
    return (
        json.dumps(value, ensure_ascii=False).replace("\x7f", "\\u007f")
        if isinstance(value, str | bool)
        else str(value)
    )


_Table = dict[str, Any]
_Format = tuple[Callable[[str], _Table], Callable[[_Table], str], Callable[[_Table, _Table], list[list[str]]]]
_JSON: _Format = (
    _read_json,
    lambda table: json.dumps(table, indent=2, ensure_ascii=False) + "\n",
    lambda *_: [[key] for key in _JSON_KEYS],
)
_FORMATS: dict[str, _Format] = {
    "package.json": _JSON,
    "composer.json": _JSON,
    "deno.json": _JSON,
    "pyproject.toml": (parse_toml_untrusted, _write_toml, lambda *_: [key.split(".") for key in _PYPROJECT_KEYS]),
    "Cargo.toml": (parse_toml_untrusted, _write_toml, lambda *_: [key.split(".") for key in _CARGO_KEYS]),
    "setup.cfg": (
        _read_ini,
        _write_ini,
        lambda before, after: [[name] for name in {**before, **after} if name.startswith(_SECTIONS)],
    ),
}
