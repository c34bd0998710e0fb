"""Tells which languages a command uses, and their versions. Nothing in the project is run, and nothing is run in it."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from node.base.config.sandbox_paths import is_below
from node.base.messages.tasks import TaskSpec, program_words
from node.base.system.files import opened_user_folder, read_plain
from node.hooks.gate.read_only import PROGRAMS as READING_PROGRAMS
from node.tasks.environment.detect import tools_for, upwards
from node.tasks.environment.installers import MISE_FILES, NODE, PYTHON
from node.tasks.environment.packages import language_of
from node.tasks.environment.tree_files import decode, list_names, read_linked
from node.tasks.environment.user_shell import UserShell
from node.tasks.launcher.bwrap import is_system


@dataclass(frozen=True, slots=True)
class Language:
    """A language with the names of its programs, the one that has its version first, and the suffixes of scripts."""

    title: str
    programs: str
    suffixes: tuple[str, ...] = ()


LANGUAGES = {
    PYTHON: Language("Python", "python3 python pip pip3 pytest uv uvx poetry pdm hatch tox nox", (".py",)),
    NODE: Language("Node", "node npm npx corepack pnpm yarn vitest jest bun bunx deno", (".js", ".mjs", ".cjs")),
    "php": Language("PHP", "php composer phpunit pest artisan", (".php",)),
    "ruby": Language("Ruby", "ruby gem bundle rake rspec rails", (".rb",)),
    "java": Language("Java", "java javac mvn mvnw gradle gradlew"),
    "go": Language("Go", "go gofmt"),
    "rust": Language("Rust", "rustc cargo rustup"),
}
"""In the order of ``Place.versions``."""
_BUILD_FILES = {"CMakeLists.txt": ("cmake", "make", "ninja"), "meson.build": ("ninja", "python3")}
_OWN_ENVIRONMENT = re.compile(r"pixi|conda|(micro)?mamba|pipenv|uvx|hatch|tox|nox|docker|nix|nix-shell")
_OWN_VERSION = re.compile(r"(python|php|ruby)\d\.\d+|bunx?|deno|mise|nvm")
_PIN_FILES = (".tool-versions", ".nvmrc", "rust-toolchain", "rust-toolchain.toml", *MISE_FILES)
_VERSION = r"(\d{1,4}(?:\.\d{1,4}){0,2})"


def command_programs(argv: Sequence[bytes]) -> list[str]:
    """List the programs that a command starts itself, also in ``sh -c``."""
    words = [os.fsdecode(word) for word in program_words(argv)]
    if len(words) > 2 and words[0].endswith("sh") and words[1].endswith("c"):
        return re.findall(r"(?m)(?:^|[;&|(])[ \t]*+(?:exec |\w+=[^\s;&|(]* )*+([^\s;&|()]+)", words[2])
    return words[:1]


def only_reads(spec: TaskSpec) -> bool:
    """Check for a command such as ``ls`` or ``grep``, which uses no language and runs no build."""
    return bool(spec.argv) and os.fsdecode(spec.argv[0]) in READING_PROGRAMS


def languages_of(programs: Iterable[str]) -> set[str]:
    """Return the languages to which some programs and scripts belong."""
    names = set(map(os.path.basename, programs))
    return {
        key
        for key, language in LANGUAGES.items()
        if names.intersection(language.programs.split()) or any(name.endswith(language.suffixes) for name in names)
    }


def usable_programs(paths: Iterable[str], commands: str) -> set[str]:
    """Name the programs that a project could use, by the names of its files and the words of some commands."""
    names = {path.rpartition("/")[2] for path in paths}
    usable = set(re.findall(r"\w+", commands))
    languages = languages_of(usable) | {key for key in LANGUAGES if tools_for(names, key)}
    usable.update(*(LANGUAGES[key].programs.split() for key in languages))
    usable.update(*(programs for name, programs in _BUILD_FILES.items() if name in names))
    return usable


def installed_languages(spec: TaskSpec) -> set[str]:
    """Return the languages of a task's installs."""
    return set(map(language_of, spec.auto_setup.installs if spec.auto_setup else ()))


def used_languages(spec: TaskSpec) -> set[str]:
    """Return the languages whose usual environment a task uses; for an unknown program, those of its installs."""
    programs = command_programs(spec.argv)
    if only_reads(spec) or any(_OWN_ENVIRONMENT.fullmatch(os.path.basename(name)) for name in programs):
        return set()
    return languages_of(programs) or installed_languages(spec)


def find_versions(
    shell: UserShell,
    spec: TaskSpec,
    languages: Iterable[str],
    top: Path,
    variables: Mapping[str, str],
    wrapped: Mapping[str, str] = {},
) -> tuple[str, ...]:
    """Find the versions that a command gets in a tree with some variables, for ``Place.versions``. It blocks.

    ``wrapped`` has the programs that precede those of PATH outside the tree.
    """
    versions = dict.fromkeys(LANGUAGES, "")
    start, programs = os.fsdecode(spec.folder), command_programs(spec.argv)
    if any(_OWN_VERSION.fullmatch(os.path.basename(name)) for name in programs):
        return ()
    with suppress(OSError, ValueError), opened_user_folder(top) as tree:
        for key in versions.keys() & languages:
            usual = LANGUAGES[key].programs.split()[0]
            name = next((name for name in programs if os.path.basename(name) in (key, usual)), usual)
            folders = [""] if "/" in name else variables.get("PATH", "").split(":")
            if key == "java" and name not in programs and "JAVA_HOME" in variables:
                folders.insert(0, f"{variables['JAVA_HOME']}/bin")
            paths = (os.path.normpath(os.path.join(top, start, folder, name)) for folder in folders)
            program = next(filter(os.path.lexists, paths), "")
            if not is_below(program, str(top)):
                # This runs outside every sandbox, so a command must not choose the file.
                program = "" if "/" in name and not is_system(program) else wrapped.get(name, program)
            if program:
                versions[key] = _version_of(shell, key, program, os.path.realpath(top), tree, start)
    return tuple(versions.values()) if any(versions.values()) else ()


def _version_of(shell: UserShell, key: str, program: str, top: str, tree: int, start: str) -> str:
    def nearest(name: str, folder: str = start) -> str:
        contents = (read_linked(tree, os.path.join(above, name), 1 << 16) for above in upwards(folder))
        return decode(next(filter(None, contents), b""))

    real = os.path.realpath(program)
    if any(is_below(os.path.realpath(path), top) for path in (real, *Path(program).parents)):
        prefix = os.path.relpath(os.path.realpath(Path(program).parent.parent), top)
        packages = "\n".join(list_names(tree, f"{prefix}/conda-meta"))
        settings = nearest("pyvenv.cfg", prefix) if key == PYTHON else ""
        return _first(r"(?m)^version(?:_info)? *= *", settings) or _first(rf"(?m)^{key}(?:js)?-", packages)
    # A version manager chooses by the project's files, and outside the project its answer would be another.
    is_managed = re.search(r"/shims/|/\.volta/bin/|/\.cargo/bin/|/rustup$", f"{program} {real}")
    if is_managed and (any(map(nearest, (f".{key}-version", *_PIN_FILES))) or '"volta"' in nearest("package.json")):
        return ""
    release = read_plain(Path(real).parent.parent / "release", 4096) if key == "java" else None
    version = _first('JAVA_VERSION="', decode(release or b""))
    version = version or _first(r"(?m)^\w* ?(?:version go|v)?(?<!\d)", shell.version_text(program))
    if key == "go" and version:  # It downloads a newer toolchain that the module asks for.
        wanted = re.findall(rf"(?m)^(?:go |toolchain go){_VERSION}", nearest("go.mod"))
        return max([version, *wanted], key=series)
    return version


def _first(before: str, text: str) -> str:
    found = re.search(before + _VERSION, text, re.ASCII)
    return found[1] if found else ""


def series(version: str) -> list[int]:
    """Return the major and minor number of a version."""
    return [int(number) for number in re.findall(r"[0-9]+", f"{version}.0")[:2]]
