"""The worker's own toolchains for a task of its owner: which versions it gets, and the folders that show them.

Version managers' shims want a writable home, so a task gets the real programs behind them. Only known programs are
shown, each with its installation and never with a parent folder of that (docs/internals/threats.md, "Automatic setup").
"""

from __future__ import annotations

import os
import re
import shutil
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from glob import escape, glob

from node.base.config.sandbox_paths import is_below
from node.base.system.files import read_plain
from node.tasks.environment.installers import NODE, PYTHON
from node.tasks.environment.languages import LANGUAGES
from node.tasks.environment.pins import Pin
from node.tasks.environment.user_shell import PROGRAMS, Runtime, UserShell
from node.tasks.launcher.bwrap import is_system
from node.tasks.launcher.mounts import Bind, links_to, show

KNOWN = (*(name for key in LANGUAGES if key != "php" for name in LANGUAGES[key]), "make", "cmake", "ninja", "just")
"""Programs that a task gets if the worker's shell has them; the program of its command is added."""
VERSIONS_MAX = 24
"""Installed versions of one language that are compared with a pin; further ones are ignored."""
PROGRAMS_OF = {PYTHON: ("python3", "python", "pip", "pip3"), NODE: ("node", "npm", "npx", "corepack")}
"""Programs that come from the chosen version of a language."""
TITLES = {PYTHON: "Python", NODE: "Node"}
_FOLDERS = {
    "RUSTUP_HOME": ".rustup",
    "ASDF_DATA_DIR": ".asdf",
    "MISE_DATA_DIR": ".local/share/mise",
    "MISE_CONFIG_DIR": ".config/mise",
    "VOLTA_HOME": ".volta",
    "PYENV_ROOT": ".pyenv",
    "NODENV_ROOT": ".nodenv",
    "NVM_DIR": ".nvm",
    "FNM_DIR": ".local/share/fnm",
    "UV_PYTHON_INSTALL_DIR": ".local/share/uv/python",
}
"""Variables that name the folders of version managers, with their defaults in the home."""
_READ_BY_SHIMS = ("RUSTUP_HOME", "ASDF_DATA_DIR", "MISE_DATA_DIR", "MISE_CONFIG_DIR", "VOLTA_HOME")
_VERSIONS = {
    PYTHON: (
        ("UV_PYTHON_INSTALL_DIR", "cpython-*"),
        ("PYENV_ROOT", "versions/3*"),
        ("MISE_DATA_DIR", "installs/python/*"),
        ("ASDF_DATA_DIR", "installs/python/*"),
    ),
    NODE: (
        ("NVM_DIR", "versions/node/*"),
        ("FNM_DIR", "node-versions/*/installation"),
        ("NODENV_ROOT", "versions/*"),
        ("VOLTA_HOME", "tools/image/node/*"),
        ("MISE_DATA_DIR", "installs/node/*"),
        ("ASDF_DATA_DIR", "installs/nodejs/*"),
    ),
}
_WHICH = {".pyenv": "pyenv", ".rbenv": "rbenv", ".nodenv": "nodenv", ".asdf": "asdf", "mise": "mise", ".volta": "volta"}
"""The program that resolves the shims in a folder, by the name of the folder above."""
_SIGNS = (
    "pyvenv.cfg",
    "conda-meta",
    "lib/python3*/os.py",
    "include/node",
    "lib/node_modules",
    "pkg/tool",
    "release",
    "bin/m2.conf",
    "lib/gradle-*",
    "lib/ruby",
    "lib/cli.js",
    "share/cmake-*",
)
"""Files by which the folder above a ``bin`` is known to be one installation."""
_NOT_SHOWN = ("conda-meta", "envs", "pkgs", "var", "init.d")
_BUNDLED = re.compile(r"(.*)/Cellar/|(.*/pnpm/(?:\.tools|global))/|(.*?/node_modules)/")
"""Homebrew's prefix and pnpm's and npm's folders of packages, whose programs need their neighbours."""


@dataclass(slots=True)
class Toolchains:
    """The worker's programs for one task.

    Attributes:
        programs: Path of each chosen program, by name.
        path: Folders for PATH, in the shell's order.
        binds: Read-only mounts.
        env: Variables that the programs need.
        notes: Sentences for the user about pinned versions that are missing.
        missing: The languages of those.
    """

    programs: dict[str, str] = field(default_factory=dict)
    path: list[str] = field(default_factory=list)
    binds: list[Bind] = field(default_factory=list)
    env: dict[str, str] = field(default_factory=dict)
    notes: list[str] = field(default_factory=list)
    missing: list[str] = field(default_factory=list)

    def stamps(self) -> dict[str, str]:
        """Describe each known program so that another version gives another text."""
        known = {name: os.path.realpath(path) for name, path in sorted(self.programs.items()) if name in KNOWN}
        return {name: repr((path, os.stat(path).st_mtime_ns)) for name, path in known.items() if os.path.exists(path)}

    def fingerprint(self) -> bytes:
        """Describe all of them at once."""
        return f"[{', '.join(self.stamps().values())}]".encode()


def folder_of(variable: str, own: Mapping[str, str]) -> str:
    """Return the folder of a version manager, which may not exist."""
    return os.path.normpath(own.get(variable) or os.path.join(own.get("HOME", "/"), _FOLDERS[variable]))


def manager_variables(own: Mapping[str, str], keep: Iterable[str]) -> dict[str, str]:
    """Return the variables without which the shims on the node's PATH would look for their versions in a task's empty
    home.

    Args:
        own: The node's environment.
        keep: Setting ``tasks.keep``; a version manager whose folder is cached is one that setup scripts install for
            themselves.
    """
    names = (name for name in _READ_BY_SHIMS if not any(is_below(kept, f"~/{_FOLDERS[name]}") for kept in keep))
    return {name: folder for name in names if os.path.isdir(folder := folder_of(name, own))}


def find_toolchains(
    shell: UserShell,
    pins: Mapping[str, Pin | None],
    wanted: str,
    *,
    uses_uv: bool,
    machine: str,
    unused: Collection[str] = (),
) -> Toolchains:
    """Choose the programs of a task: Python and Node by the tree's pins, everything else as the shell would. It blocks.

    Only the answers of programs are remembered. The files are looked at for every task, since a login may have been
    written into an installation meanwhile, and must stay out of the sandbox.

    Args:
        shell: The worker's shell.
        pins: Pins by language.
        wanted: Name or absolute path of the program of the task's command, or empty.
        uses_uv: uv installs the project. It prefers its own Pythons, and downloads a pinned one that is missing.
        machine: The worker's name, for notes.
        unused: Languages whose pins get no note.
    """
    own, found = shell.variables(), Toolchains()
    for name in dict.fromkeys(filter(None, (*KNOWN, wanted))):
        if path := _find_real(shell, name, own["PATH"]):
            found.programs[name] = path
    by_uv = _versions_in(*_VERSIONS[PYTHON][0], PYTHON, own) if uses_uv else []
    for language, pin in pins.items():
        usual = shell.runtime(language, by_uv[0] if by_uv and language == PYTHON else "")
        chosen = _choose(shell, language, pin, usual) if pin else usual
        is_quiet = language in unused or (uses_uv and language == PYTHON)
        if pin and not pin.version:
            found.notes.append(f"{pin_note(language, pin, chosen)}. ")
        elif pin and (chosen is None or pin.fit(chosen.version, chosen.lts) < 2) and not is_quiet:
            found.missing.append(language)
            advice = _advice(language, pin, own)
            way = f"to install it on {machine}: `{advice}`" if advice else f"install such a version on {machine}"
            found.notes.append(f"{pin_note(language, pin, chosen)}; {way}. ")
        if chosen is not None and language == NODE and chosen.version.startswith("22."):
            # Else each process warns that it uses the sandbox's proxy.
            found.env["NODE_OPTIONS"] = "--disable-warning=UNDICI-EHPA"
        if chosen is not None:
            beside = (os.path.join(os.path.dirname(chosen.path), name) for name in PROGRAMS_OF[language])
            found.programs |= {os.path.basename(path): path for path in beside if os.path.isfile(path)}
            found.programs |= dict.fromkeys((PROGRAMS[language], language), chosen.path)
    shown = [*found.programs.values(), *by_uv]
    found.path = list(
        dict.fromkeys(
            [
                *(folder for folder in own["PATH"].split(":") if not is_shim(f"{folder}/any")),
                *map(os.path.dirname, shown),
            ]
        )
    )
    installations: set[str] = set()
    binds = (bind for path in dict.fromkeys(shown) for bind in _binds_of(path, shell.home, installations))
    found.binds = list(dict.fromkeys(binds))
    _add_homes(found, own)
    return found


def pin_note(language: str, pin: Pin, got: Runtime | None) -> str:
    """Say that a task does not get the pinned version."""
    has = got.version if got else "none"
    if not pin.version:
        return f"{pin.file} is not understood as a version of {TITLES[language]}, so the task has {has}"
    return f"{pin.file} pins {TITLES[language]} {pin.version}, but the task has {has}"


def _advice(language: str, pin: Pin, own: Mapping[str, str]) -> str:
    if pin.is_range:  # Version managers take none.
        return ""
    ways = (
        ("MISE_DATA_DIR", f"mise install {language}@"),
        ("PYENV_ROOT", "pyenv install ") if language == PYTHON else ("FNM_DIR", "fnm install "),
    )
    usual = "uv python install " if language == PYTHON else "nvm install "
    return next((words for variable, words in ways if os.path.isdir(folder_of(variable, own))), usual) + (
        f"'{pin.version}'" if "*" in pin.version else pin.version
    )


def is_shim(path: str) -> bool:
    """Check whether a program lies in the folder of a version manager's shims."""
    above, folder = os.path.split(os.path.dirname(path))
    return folder == "shims" or (folder == "bin" and above.endswith("/.volta"))


def _find_real(shell: UserShell, name: str, path: str) -> str:
    """Find a program on a PATH, and behind a shim the one that its version manager would start."""
    for folder in path.split(":"):
        # Most folders lack most programs, and one call of the kernel tells that.
        if not os.access(os.path.join(folder, name), os.X_OK):
            continue
        if (found := shutil.which(name, path=folder)) and is_shim(found):
            manager = _WHICH.get(os.path.basename(os.path.dirname(folder)))
            found = shell.ask([manager, "which", name]) if manager and name not in (*PROGRAMS.values(), PYTHON) else ""
        if found and os.path.isabs(found) and os.path.isfile(found):
            return os.path.normpath(found)
    return ""


def _numbers(text: str) -> list[int]:
    return [int(number) for number in re.findall(r"\d{1,9}", text)]


def _versions_in(variable: str, pattern: str, language: str, own: Mapping[str, str]) -> list[str]:
    """List a language's programs in the folder of one version manager, newest first."""
    found = map(os.path.realpath, glob(f"{escape(folder_of(variable, own))}/{pattern}/bin/{PROGRAMS[language]}"))
    return sorted(set(found), key=_numbers, reverse=True)[:VERSIONS_MAX]


def _installed(language: str, own: Mapping[str, str]) -> list[str]:
    return [
        path for variable, pattern in _VERSIONS[language] for path in _versions_in(variable, pattern, language, own)
    ]


def _choose(shell: UserShell, language: str, pin: Pin, usual: Runtime | None) -> Runtime | None:
    """Choose the pinned version, else the newest of its series, else the usual one."""
    if usual is not None and pin.fit(usual.version, usual.lts) == 2:
        return usual
    own = shell.variables()
    names = [PROGRAMS[language]]
    if language == PYTHON and pin.is_range:
        names += [f"python3.{minor}" for minor in range(30, 5, -1)]
    elif language == PYTHON:
        names.append(f"python{'.'.join(pin.version.split('.')[:2])}")
    on_path = [
        path
        for folder in own["PATH"].split(":")
        for name in names
        if not is_shim(path := f"{folder}/{name}") and os.path.isfile(path)
    ]
    paths = list(dict.fromkeys(map(os.path.realpath, (*_installed(language, own), *on_path))))[:VERSIONS_MAX]
    fitting = [one for path in paths if (one := shell.runtime(language, path)) and pin.fit(one.version, one.lts)]
    return max(fitting, key=lambda one: (pin.fit(one.version, one.lts), _numbers(one.version)), default=usual)


def installation_of(program: str, home: str) -> str:
    """Return the folder that a real program needs around it, or the program alone."""
    if is_system(program):
        return program
    top = os.path.dirname(os.path.dirname(program))
    if bundled := _BUNDLED.match(program):
        top = next(filter(None, bundled.groups()), "/")
    elif os.path.basename(os.path.dirname(program)) != "bin" or not any(
        glob(f"{escape(top)}/{sign}") for sign in _SIGNS
    ):
        return program
    is_checkout = os.path.exists(f"{top}/.git") and not os.path.isdir(f"{top}/Cellar")
    return program if is_checkout or top.count("/") < 2 or is_below(f"{os.path.realpath(home)}/.local", top) else top


def _binds_of(program: str, home: str, shown: set[str], *, is_interpreter: bool = False) -> Iterator[Bind]:
    """Yield the mounts for a program: the links to it, its installation, and the same for the interpreter in its first
    line. ``shown`` collects the installations, since searching one for credentials is slow and many programs share it.
    """
    if not os.path.exists(program):
        return  # bubblewrap skips a missing path, but fails at one that it may not reach.
    real = os.path.realpath(program)
    yield from links_to(program)
    top = installation_of(real, home)
    if not is_system(top) and top not in shown:
        shown.add(top)
        yield from show(top, home, (f"{top}/{name}" for name in _NOT_SHOWN))
    # A tool's own venv holds only a link to its Python.
    venv = os.path.dirname(os.path.dirname(program))
    if is_interpreter and os.path.isfile(f"{venv}/pyvenv.cfg"):
        yield from (
            bind for name in ("pyvenv.cfg", "lib", "bin") for bind in show(os.path.realpath(f"{venv}/{name}"), home)
        )
    head = b"" if is_interpreter else read_plain(real, 8192) or b""
    if first := re.match(rb"#![ \t]*(/\S+)", head):
        yield from _binds_of(os.path.normpath(os.fsdecode(first[1])), home, shown, is_interpreter=True)
    # pnpm installs itself and global packages as scripts that start a file beside them.
    for target in re.findall(rb'"\$basedir/([^"$\n]+)"[ \t]+"\$@"', head)[-1:] if first else ():
        yield from _binds_of(
            os.path.normpath(os.path.join(os.path.dirname(real), os.fsdecode(target))), home, shown, is_interpreter=True
        )


def _add_homes(found: Toolchains, own: Mapping[str, str]) -> None:
    """Add the folders that programs find by a variable: Rust's toolchains, the JDK, and Python's packages
    of the user.
    """
    home, rustup = own.get("HOME", "/"), os.path.realpath(folder_of("RUSTUP_HOME", own))
    if "rustup" in found.programs and os.path.isdir(f"{rustup}/toolchains"):
        found.env |= {"RUSTUP_HOME": rustup, "RUSTUP_AUTO_INSTALL": "0"}
        found.binds += _show_all(
            (f"{rustup}/toolchains", f"{rustup}/settings.toml", f"{own.get('CARGO_HOME') or f'{home}/.cargo'}/bin"),
            home,
        )
    if os.path.isfile(f"{own.get('JAVA_HOME')}/bin/java"):
        found.env["JAVA_HOME"] = own["JAVA_HOME"]
        found.binds += _binds_of(os.path.normpath(f"{own['JAVA_HOME']}/bin/java"), home, set())
    scripts = [
        path
        for path in found.programs.values()
        if os.path.dirname(path) == f"{home}/.local/bin" and not os.path.islink(path)
    ]
    if any((read_plain(path, 2) == b"#!") for path in scripts) and (
        packages := glob(f"{escape(home)}/.local/lib/python3*/site-packages")
    ):
        found.env["PYTHONUSERBASE"] = f"{home}/.local"
        found.binds += _show_all(packages, home)


def _show_all(paths: Iterable[str], home: str) -> list[Bind]:
    return [
        bind
        for path in paths
        if not is_system(real := os.path.realpath(path))
        for bind in (*links_to(path), *show(real, home))
    ]
