"""Tells which languages a command uses, and their versions. Nothing in the project is run, and nothing is run in it."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from mesh.base.text import decode
from node.base.config.sandbox_paths import is_below
from node.base.messages.place import Versions
from node.base.messages.tasks import SETUP_PATH, TaskSpec, program_words
from node.base.system.files import opened_user_folder, read_plain
from node.hooks.gate.read_only import PROGRAMS as READING_PROGRAMS
from node.tasks.environment.detect import tools_for, upwards
from node.tasks.environment.installers import MISE_FILES, NODE, PYTHON
from node.tasks.environment.packages import language_of
from node.tasks.environment.tree_files import list_names, read_linked
from node.tasks.environment.user_shell import UserShell
from node.tasks.launcher.bwrap import is_system

LANGUAGES = {
    PYTHON: ("python3", "python", "pip", "pip3", "uv", "uvx", "poetry", "pdm", "hatch", "tox", "nox"),
    NODE: ("node", "npm", "npx", "corepack", "pnpm", "yarn", "bun", "bunx", "deno"),
    "php": ("php",),
    "ruby": ("ruby", "gem", "bundle", "rake"),
    "java": ("java", "javac", "mvn", "gradle"),
    "go": ("go", "gofmt"),
    "rust": ("rustc", "cargo", "rustup"),
}
"""The programs of each language, first the one that has its version; in the order of ``Place.versions``."""
_SCRIPT = re.compile(
    r"(?P<python>pytest|.*\.py)|(?P<node>vitest|jest|.*\.[cm]?js)|(?P<php>composer|phpunit|pest|.*\.php)"
    r"|(?P<ruby>rspec|rails|.*\.rb)|(?P<java>mvnw|gradlew)"
)
_BUILD_FILES = {"CMakeLists.txt": ("cmake", "make", "ninja"), "meson.build": ("ninja", "python3")}
_OWN_ENVIRONMENT = re.compile(r"pixi|conda|(micro)?mamba|pipenv|uvx|hatch|tox|nox|docker|nix|nix-shell")
_OWN_VERSION = re.compile(r"(python|php|ruby)\d\.\d+|bunx?|deno|mise|nvm")
_PIN_FILES = (".tool-versions", ".nvmrc", "rust-toolchain", "rust-toolchain.toml", *MISE_FILES)
_VERSION = r"(\d{1,4}(?:\.\d{1,4}){0,2})"


def command_programs(argv: Sequence[bytes]) -> list[str]:
    """List the programs that a command starts itself, also in ``sh -c``."""
    words = [os.fsdecode(word) for word in program_words(argv)]
    if len(words) > 2 and words[0].endswith("sh") and words[1].endswith("c"):
        return re.findall(r"(?m)(?:^|[;&|(])[ \t]*+(?>exec |\w+=[^\s;&|(]* )*+([^\s;&|()]+)", words[2])
    return words[:1]


def only_reads(spec: TaskSpec) -> bool:
    """Check for a command such as ``ls`` or ``grep``, which uses no language and runs no build."""
    return bool(spec.argv) and os.fsdecode(spec.argv[0]) in set(READING_PROGRAMS) - {"git", "true", "false"}


def languages_of(programs: Iterable[str]) -> set[str]:
    """Return the languages to which some programs and scripts belong."""
    names = set(map(os.path.basename, programs))
    of_scripts = {str(found.lastgroup) for found in map(_SCRIPT.fullmatch, names) if found}
    return of_scripts | {key for key, known in LANGUAGES.items() if not names.isdisjoint(known)}


def usable_programs(top: Path, paths: Iterable[str]) -> set[str]:
    """Name the programs that a project could use, by the names of its files and the words of its scripts. It blocks."""
    names = {path.rpartition("/")[2] for path in paths}
    with opened_user_folder(top) as tree:
        scripts = [read_linked(tree, name, 1 << 20) or b"" for name in (SETUP_PATH, "Makefile", *_BUILD_FILES)]
    usable = set(re.findall(r"\w+", os.fsdecode(b" ".join(scripts))))
    languages = languages_of(usable) | {key for key in LANGUAGES if tools_for(names, key)}
    usable.update(*(LANGUAGES[key] for key in languages))
    usable.update(*(programs for name, programs in _BUILD_FILES.items() if name in names))
    return usable | {"JAVA_HOME"} if "java" in usable else usable


def installed_languages(spec: TaskSpec) -> set[str]:
    """Return the languages of a task's installs."""
    installs = spec.auto_setup.installs if spec.auto_setup else ()
    return {language_of(install) for install in installs if not install.is_deferred}


def used_languages(spec: TaskSpec) -> set[str]:
    """Return the languages whose usual environment a task uses; for an unknown program, those of its installs."""
    programs = command_programs(spec.argv)
    if only_reads(spec) or any(_OWN_ENVIRONMENT.fullmatch(os.path.basename(name)) for name in programs):
        return set()
    return languages_of(programs) or installed_languages(spec)


def find_versions(shell: UserShell, spec: TaskSpec, keys: set[str], top: Path, env: Mapping[str, str]) -> Versions:
    """Find the versions of some languages that a command gets in a tree. It blocks."""
    versions = dict.fromkeys(LANGUAGES, "")
    start, programs = os.fsdecode(spec.folder), command_programs(spec.argv)
    if any(_OWN_VERSION.fullmatch(os.path.basename(name)) for name in programs):
        return ()
    with suppress(OSError, ValueError), opened_user_folder(top) as tree:
        for key in versions.keys() & keys:
            usual = LANGUAGES[key][0]
            name = next((name for name in programs if name.endswith((f"/{key}", f"/{usual}"))), usual)
            folders = [""] if "/" in name else env.get("PATH", "").split(":")
            if key == "java" and name not in programs and "JAVA_HOME" in env:
                folders.insert(0, f"{env['JAVA_HOME']}/bin")
            paths = (os.path.normpath(os.path.join(top, start, folder, name)) for folder in folders)
            program = next(filter(os.path.lexists, paths), "")
            # This runs outside every sandbox, so a command must not choose the file.
            if program and ("/" not in name or is_system(program) or is_below(program, str(top))):
                versions[key] = _version_of(shell, key, program, os.path.realpath(top), tree, start)
    return tuple(versions.values()) if any(versions.values()) else ()


def _version_of(shell: UserShell, key: str, program: str, top: str, tree: int, start: str) -> str:
    def nearest(name: str, folder: str = start) -> str:
        contents = (read_linked(tree, os.path.join(above, name), 1 << 16) for above in upwards(folder))
        return decode(next(filter(None, contents), b""))

    real = os.path.realpath(program)
    if any(is_below(os.path.realpath(path), top) for path in (Path(real), *Path(program).parents)):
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
        wanted: list[str] = re.findall(rf"(?m)^(?:go |toolchain go){_VERSION}", nearest("go.mod"))
        return max([version, *wanted], key=series)
    return version


def _first(before: str, text: str) -> str:
    found = re.search(before + _VERSION, text, re.ASCII)
    return found[1] if found else ""


def series(version: str) -> list[int]:
    """Return the major and minor number of a version."""
    return [int(number) for number in re.findall(r"[0-9]+", f"{version}.0")[:2]]
