"""Derives the installs of a tree from the names of its files and the contents of a few manifests."""

from __future__ import annotations

import json
import posixpath
import re
import shlex
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import replace
from typing import Any

from mesh.base.text import decode
from node.base.messages.auto_setup import INSTALL_BYTES_MAX, INSTALL_FOLDER_BYTES_MAX, INSTALLS_MAX, Install
from node.base.system.toml import parse_toml_untrusted
from node.tasks.environment.installers import INSTALLERS, NODE, PYTHON

READ = ("pyproject.toml", "package.json", "yarn.lock", "setup.py", "setup.cfg")
"""Files whose contents refine a command."""
DEPTH_MAX = 2
"""Levels of folders below the start folder in which lock files and manifests are looked for."""
TOML_CHARS_MAX = 256 << 10
"""Longest TOML manifest that is parsed; a longer one counts as empty."""
_BUILDS_ITSELF = re.compile(r'"postinstall"\s*:(?!\s*"husky( install)?")|scikit_build|mesonpy')
"""Signs of a project that generates code into the cached folders."""
_NOT_PROJECTS = re.compile(
    r"\..*|_*(examples?|samples?|fixtures?|vendor|third_party|node_modules|docs?|tests?|testdata|bench(marks?)?|"
    r"templates?|fuzz)_*",
    re.IGNORECASE,
)
_REQUIREMENTS = re.compile(r"requirements(?:[-_./](\w+))?\.txt|(\w+)[-_/]requirements\.txt")
_BASE, _TEST, _DEV = ("", "base", "common"), ("test", "tests", "testing"), ("dev", "develop", "development")
_PRODUCTION = ("prod", "production", "main")
_LINT = ("lint", "linting", "typing", "types", "typecheck", "mypy", "style")
_LINTER = re.compile(r"(ruff|mypy|flake8|pyright|black|isort|pylint)(?![\w.-])", re.IGNORECASE)
MAKE_VENV = "python3 -m venv .venv"
_PIP = ".venv/bin/pip install"
_NO_PACKAGE = "echo 'hivemesh: the project is no package, so only its dependencies are installed'"
_COMPILES = re.compile(r"maturin|scikit_build|mesonpy|ext-modules")
_MARKS = frozenset(name for installer in INSTALLERS.values() for name in (*installer.locks, *installer.manifests))
_OF_WHOLE_BUILD = ("cargo", "maven", "gradle")
"""Tools whose topmost manifest covers those below it."""

Folders = Mapping[str, Collection[str]]
"""Names of the files in each folder; those of ``requirements/``, and ``tests/requirements.txt``, count for the parent
too.
"""
_Choose = Callable[[Iterable[str]], list[str]]

_LANGUAGE_OF_LOCK = {lock: installer.language for installer in INSTALLERS.values() for lock in installer.locks}


def list_folders(paths: Iterable[str]) -> Folders:
    """Group the paths of a tree by folder; folders that no offer can name are left out."""
    found: dict[str, set[str]] = {}
    for path in paths:
        folder, _, name = path.rpartition("/")
        if folder.rpartition("/")[2] == "requirements":
            folder, name = posixpath.dirname(folder), f"requirements/{name}"
        found.setdefault(folder, set()).add(name)
    for folder, names in found.items():
        parent, _, own = folder.rpartition("/")
        # A project in another language may need them for a few tests only.
        if own.lower() in _TEST and "requirements.txt" in names and tools_for(found.get(parent, ()), PYTHON):
            found[parent].add(f"{own}/requirements.txt")
    return {
        folder: names
        for folder, names in found.items()
        if folder.isprintable() and len(folder.encode()) <= INSTALL_FOLDER_BYTES_MAX
    }


def upwards(folder: str) -> list[str]:
    """List a folder and its parents, up to the top of the tree."""
    parts = folder.split("/") if folder else []
    return ["/".join(parts[:count]) for count in range(len(parts), -1, -1)]


def find_projects(folders: Folders, start: str) -> list[tuple[str, str]]:
    """Choose the folders to install in, each with its language.

    For each language it is the nearest folder with a lock file at or above the start folder, else the nearest with a
    manifest, else those a little below it.
    """
    above, below = [], []
    inner = sorted(
        (folder for folder in folders if _is_near_below(folder, start) and _may_be_project(folders[folder])),
        key=lambda folder: (folder.count("/"), folder),
    )
    for language in dict.fromkeys(installer.language for installer in INSTALLERS.values()):
        if found := _choose(folders, upwards(start), language):
            is_locked = bool(_locked(folders[found[0]], language))
            above.append(
                (
                    found[-1]
                    if not is_locked and tools_for(folders[found[0]], language)[0] in _OF_WHOLE_BUILD
                    else found[0],
                    language,
                )
            )
            if is_locked or language != PYTHON:  # A pyproject.toml may hold only the settings of tools.
                continue
        found = _choose(folders, inner, language)
        below += [(folder, language) for folder in found if not any(folder.startswith(f"{outer}/") for outer in found)]
    return [*above, *below][:INSTALLS_MAX]


def _may_be_project(names: Collection[str]) -> bool:
    """Rule out most folders at once, since asking each tool about each of them is slow."""
    return not _MARKS.isdisjoint(names) or "requirements" in "/".join(names)


def _is_near_below(folder: str, start: str) -> bool:
    parts = folder.removeprefix(f"{start}/").split("/")
    return (
        bool(folder)
        and folder.startswith(f"{start}/" if start else "")
        and len(parts) <= DEPTH_MAX
        and not any(map(_NOT_PROJECTS.fullmatch, parts))
    )


def _choose(folders: Folders, among: list[str], language: str) -> list[str]:
    """Return those of some folders that have a lock file of a language; if none has, those with a manifest."""
    fitting = [folder for folder in among if tools_for(folders.get(folder, ()), language)]
    return [folder for folder in fitting if _locked(folders[folder], language)] or fitting


def _locked(names: Collection[str], language: str) -> list[str]:
    return [
        tool
        for tool, one in INSTALLERS.items()
        if one.language == language and any(lock in names for lock in one.locks)
    ]


def tools_for(names: Collection[str], language: str) -> list[str]:
    """List the tools of a language that the files of one folder call for, the likeliest first."""
    by_manifest = [
        tool
        for tool, one in INSTALLERS.items()
        if one.language == language and any(name in names for name in one.manifests)
    ]
    return (
        _locked(names, language)
        or by_manifest
        or ["pip"] * (language == PYTHON and bool(_requirements(names, _for_tests)))
    )


def plan_installs_untrusted(
    folders: Folders, start: str, contents: Mapping[str, bytes], *, with_linters: bool = False
) -> tuple[Install, ...]:
    """Derive the installs of a tree; a manifest that cannot be parsed counts as empty, and its tool reports the
    mistake.

    Args:
        folders: From :func:`list_folders`.
        start: Folder in which the task's command starts.
        contents: The files of :data:`READ` in the folders of :func:`find_projects`, by path.
        with_linters: Python's linters and type checkers are installed too, which a job's check runs.
    """
    installs: list[Install] = []
    choose = _for_checks if with_linters else _for_tests
    for folder, language in find_projects(folders, start):
        texts = {name: decode(contents.get(posixpath.join(folder, name), b"")) for name in READ}
        has_source = any(other.startswith(posixpath.join(folder, "src")) for other in folders)
        project = parse_toml(texts["pyproject.toml"])
        lacks_package = _lacks_package(folders, folder, project)
        tool, command, is_locked = _install(
            folders[folder], language, texts, choose, has_source=has_source, lacks_package=lacks_package
        )
        if tool == "uv" and _starts_in_member(folders, folder, start, project):
            command += " --all-packages"
        if tool == "poetry" and lacks_package:
            command += " --no-root"
        if command and not any(
            INSTALLERS[one.tool].language == language and one.folder in upwards(start) for one in installs
        ):
            is_repeated = (
                _BUILDS_ITSELF.search(texts["package.json" if language == NODE else "pyproject.toml"]) is not None
            )
            installs.append(Install(tool, folder, command, is_locked, INSTALLERS[tool].may_fail, is_repeated))
    # Beside a project that contains the start folder, one below it is a side project, such as a web site.
    has_main = any(one.folder in upwards(start) for one in installs)
    return tuple(
        replace(one, may_fail=True) if has_main and one.folder not in upwards(start) else one
        for one in installs
        if one.tool != "go" or "modules.txt" not in folders.get(posixpath.join(one.folder, "vendor"), ())
    )


def _starts_in_member(folders: Folders, root: str, start: str, project: Mapping[str, Any]) -> bool:
    """Check whether a command starts in a member of a uv workspace, of which ``uv sync`` installs only the root."""
    settings = table(project, "tool", "uv")
    if "project" not in project or "workspace" not in settings or "conflicts" in settings or root not in upwards(start):
        return False
    return any("pyproject.toml" in folders.get(above, ()) for above in upwards(start) if len(above) > len(root))


def _lacks_package(folders: Folders, root: str, project: Mapping[str, Any]) -> bool:
    """Check whether a build would look in vain for a package with the project's name, as in an application."""
    poetry = table(project, "tool", "poetry")
    name = table(project, "project").get("name") or poetry.get("name")
    if not isinstance(name, str) or "packages" in poetry or poetry.get("package-mode") is False:
        return False
    module = re.sub(r"[-_.]+", "_", name).lower()
    for place in (root, posixpath.join(root, "src")):
        package = posixpath.join(place, module, "")
        if f"{module}.py" in folders.get(place, ()) or any(f"{folder}/".startswith(package) for folder in folders):
            return False
    return True


def _install(
    names: Collection[str],
    language: str,
    texts: Mapping[str, str],
    choose: _Choose,
    *,
    has_source: bool,
    lacks_package: bool,
) -> tuple[str, str, bool]:
    """Return the tool of a folder, its command, and whether a lock file decides the versions."""
    tool, locked, project = tools_for(names, language)[0], _locked(names, language), parse_toml(texts["pyproject.toml"])
    stated = str(parse_json(texts["package.json"]).get("packageManager")).partition("@")[0]
    if (
        language == NODE
        and stated in INSTALLERS
        and INSTALLERS[stated].language == NODE
        and (stated in locked or not locked)
    ):
        tool = stated
    if tool == "pip" and {"dependencies", "group"} & table(project, "tool", "poetry").keys():
        tool = "poetry"
    command = INSTALLERS[tool].command if locked else INSTALLERS[tool].unlocked
    if tool == "pip":
        command = _pip_command(names, project, texts, choose, has_source=has_source, lacks_package=lacks_package)
        # So that pip names the mistake in a file that cannot be parsed.
        command = command or f"{MAKE_VENV} && .venv/bin/pip install -e ." * (
            not project and "[" in texts["pyproject.toml"]
        )
    elif tool in ("uv", "poetry"):
        command += "".join(f" {option}" for option in _test_options(tool, project, choose))
    elif tool == "yarn" and locked and "__metadata:" not in texts["yarn.lock"]:
        command = "yarn install --frozen-lockfile"
    elif wrapper := next(
        (name for name, own in (("mvnw", "maven"), ("gradlew", "gradle")) if own == tool and name in names), ""
    ):
        command = f"./{wrapper} {command.partition(' ')[2]}"
    return tool, command, bool(locked)


def _for_tests(names: Iterable[str]) -> list[str]:
    """Choose among extras, groups or requirement files those for tests; the ones for development only if there are
    none.
    """
    listed = sorted(names)
    return [name for name in listed if name.lower() in _TEST] or [name for name in listed if name.lower() in _DEV]


def _for_checks(names: Iterable[str]) -> list[str]:
    """Choose those for tests, and those for linters: by their names, or in a table by what they list."""
    lists = names if isinstance(names, dict) else dict.fromkeys(names)
    for_linters = [
        name
        for name, listed in sorted(lists.items())
        if name.lower() in _LINT
        or (
            name.lower() in _DEV
            and isinstance(listed, list)
            and any(isinstance(one, str) and _LINTER.match(one) for one in listed)
        )
    ]
    return list(dict.fromkeys((*_for_tests(lists), *for_linters)))


def _test_options(tool: str, project: Mapping[str, Any], choose: _Choose) -> Iterator[str]:
    """Yield the options that add the dependencies of the tests, which many projects keep in an extra or in a group of
    their own.
    """
    if "conflicts" in table(project, "tool", "uv"):
        return
    yield from (
        f"--extra{'s' * (tool == 'poetry')} {name}"
        for name in choose(table(project, "project", "optional-dependencies"))
    )
    if tool == "uv":
        yield from (f"--group {name}" for name in choose(table(project, "dependency-groups")) if name != "dev")
    else:
        groups = table(project, "tool", "poetry", "group")
        yield from (f"--with {name}" for name in choose(groups) if table(groups, name).get("optional"))


def _requirements(names: Collection[str], choose: _Choose) -> list[str]:
    kinds = {
        name: (found[1] or found[2] or "").lower() for name in sorted(names) if (found := _REQUIREMENTS.fullmatch(name))
    }
    kinds = {name: "dev" if kind == "local" else kind for name, kind in kinds.items()}
    base = _BASE if any(kind in _BASE for kind in kinds.values()) or choose(kinds.values()) else _PRODUCTION
    return [name for wanted in (base, choose(kinds.values())) for name, kind in kinds.items() if kind in wanted]


def _pip_command(
    names: Collection[str],
    project: Mapping[str, Any],
    texts: Mapping[str, str],
    choose: _Choose,
    *,
    has_source: bool,
    lacks_package: bool,
) -> str:
    """Build the command for pip; empty for a ``pyproject.toml`` that only holds the settings of tools."""
    # Each file by itself: one with hashes refuses any other requirement beside it.
    calls = [f"{_PIP} -r {name}" for name in _requirements(names, choose)]
    optional = table(project, "project", "optional-dependencies")
    extras = choose(optional or _setuptools_extras(texts))
    editable = f"{_PIP} -e {shlex.quote('.[' + ','.join(extras) + ']') if extras else '.'}"
    lists = (table(project, "project").get("dependencies"), *(optional.get(name) for name in extras))
    wanted = shlex.join(
        one
        for listed in lists
        if isinstance(listed, list)
        for one in listed
        if isinstance(one, str) and one[:1].isalnum() and one.isprintable()
    )
    fits = len(wanted.encode()) < INSTALL_BYTES_MAX // 2
    if "setup.py" in names or ("project" in project and has_source):
        calls.append(editable)
    elif "build-system" in project:
        # Templates give applications a build system too. Only the build can tell, since a package may have any name.
        may_fail = lacks_package and not _COMPILES.search(texts["pyproject.toml"])
        if may_fail and ("requirements.txt" in names or not wanted):
            editable = f"({editable} || {_NO_PACKAGE})"
        elif may_fail and fits:
            editable = f"({editable} || ({_NO_PACKAGE} && {_PIP} {wanted}))"
        calls.append(editable)
    elif wanted:  # An application, which setuptools may be unable to package.
        calls.append(f"{_PIP} {wanted}" if fits else editable)
    if groups := choose(table(project, "dependency-groups")):
        calls += [f"{_PIP} 'pip>=25.1'", " --group ".join([_PIP, *groups])]
    command = MAKE_VENV if calls else ""
    for call in calls:
        if len((longer := f"{command} && {call}").encode()) <= INSTALL_BYTES_MAX:
            command = longer
    return command


def _setuptools_extras(texts: Mapping[str, str]) -> list[str]:
    """List the extras in ``setup.cfg``, else those in ``setup.py``."""
    section = texts["setup.cfg"].partition("[options.extras_require]")[2].partition("\n[")[0]
    return list(dict.fromkeys(re.findall(r"(?m)^(\w+)[ \t]*[=:]", section))) or re.findall(
        r"""["'](\w+)["']\s*:""", texts["setup.py"].partition("extras_require")[2][:2000]
    )


def parse_toml(text: str) -> dict[str, Any]:
    """Parse TOML; a broken file is empty, and so is one on which the parser would spend too long."""
    if len(text) > TOML_CHARS_MAX:
        return {}
    try:
        return parse_toml_untrusted(text)
    except ValueError:
        return {}


def parse_json(text: str) -> dict[str, Any]:
    """Parse a JSON object; anything else is empty."""
    try:
        return table(json.loads(text))
    except (ValueError, RecursionError):
        return {}


def table(value: object, *keys: str) -> dict[str, Any]:
    """Return the table below some keys; empty if anything else is there."""
    for key in keys:
        value = value.get(key) if isinstance(value, dict) else None
    return value if isinstance(value, dict) else {}


def counted_files(in_tree: Collection[str], further: Collection[str], start: str) -> set[str]:
    """Choose the further files that count as if the tree had them.

    A manifest in a folder that is ignored as a whole is build output or data, unless the command starts there. A lock
    file that lacks a manifest, or competes with one of the tree, is likely a leftover of another tool.
    """
    if not further:
        return set()
    tree_folders = list_folders(in_tree)
    own_folders = {posixpath.dirname(path) for path in in_tree} | set(upwards(start))
    near = {path for path in further if posixpath.dirname(path) in own_folders}
    counted = {path for path in near if posixpath.basename(path) not in _LANGUAGE_OF_LOCK}
    without_locks = list_folders([*in_tree, *counted])
    for path in near - counted:
        folder, name = posixpath.split(path)
        language = _LANGUAGE_OF_LOCK[name]
        rivals = [lock for lock, other in _LANGUAGE_OF_LOCK.items() if other == language]
        has_rival = any(lock in tree_folders.get(above, ()) for above in upwards(folder) for lock in rivals)
        if not has_rival and tools_for(without_locks.get(folder, ()), language):
            counted.add(path)
    return counted


def unused_locks(further: Iterable[str], counted: Collection[str], installs: Iterable[Install]) -> list[str]:
    """List the further lock files that no install reads; those of a sibling are for its own installs."""
    used = {posixpath.join(install.folder, lock) for install in installs for lock in INSTALLERS[install.tool].locks}
    locks = [path for path in further if posixpath.basename(path) in _LANGUAGE_OF_LOCK and not path.startswith("../")]
    return sorted(path for path in locks if path not in used or path not in counted)
