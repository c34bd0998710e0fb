"""The environment variables of anthrex: those that choose a daemon, and those that it reads at its start."""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path

from mesh.base.errors import Usage
from node.base.config.file import read_keys
from node.base.home.paths import find_home
from node.cli.console import Console, shown

_LEVELS = {"trace": "debug", "debug": "debug", "info": "info", "warn": "warning", "error": "error"}
_IN_HOME = "/run/control.sock"


def own_home(console: Console) -> str:
    """Return the home of the separate node that ``ANTHREX_DATA_DIR`` or ``ANTHREX_SOCKET`` stands for; empty without
    them.
    """
    if folder := console.environ.get("ANTHREX_DATA_DIR"):
        return os.path.abspath(os.path.join(folder, "hivemesh"))
    if not (socket := console.environ.get("ANTHREX_SOCKET")):
        return ""
    from hashlib import sha256

    usual = find_home(None, {**console.environ, "HIVEMESH_HOME": ""}).data_dir
    return _linked_home(socket) or f"{usual}-{sha256(os.fsencode(os.path.abspath(socket))).hexdigest()[:8]}"


def _linked_home(socket: str) -> str:
    """Return the home to whose socket a link of this user leads; another user's link could lead to their node."""
    with suppress(OSError):
        if (
            os.lstat(socket).st_uid == os.getuid()
            and (target := os.readlink(socket)).startswith("/")
            and target.endswith(_IN_HOME)
        ):
            return target.removesuffix(_IN_HOME)
    return ""


def choose_home(console: Console) -> None:
    """Have a command line go to the node that the variables name, unless ``--home`` names one."""
    # Before `--dir` changes the current folder.
    with suppress(FileNotFoundError):
        if paths := {
            name: os.path.abspath(path)
            for name in ("ANTHREX_SOCKET", "ANTHREX_DATA_DIR", "ANTHREX_CONFIG")
            if (path := console.environ.get(name))
        }:
            console.environ = {**console.environ, **paths}
    if (home := own_home(console)) and not console.use_home(home):
        console.warn("warning: with --home, ANTHREX_SOCKET and ANTHREX_DATA_DIR have no effect")


def prepare_start(console: Console) -> list[str]:
    """Link ``ANTHREX_SOCKET`` to the node that is about to start, and return the options of ``up`` for the
    variables.
    """
    environ, options = console.environ, []
    if own_home(console) == console.home.data_dir:
        _link_socket(console)
        stated = read_keys(console.home.config_file)
        # The machine's usual node has the port.
        options += [] if "listen" in stated else ["--listen", "127.0.0.1:0", "--no-discovery"]
    if environ.get("ANTHREX_GIT", "").lower() in ("off", "0"):
        options.append("--no-git")
    if (level := environ.get("ANTHREX_LOG", "").lower()) in _LEVELS:
        options += ["--log-level", _LEVELS[level]]
    elif level:
        console.warn(f"warning: ANTHREX_LOG has no effect unless it is one of {', '.join(_LEVELS)}")
    return options + [
        word
        for key, value in (config_settings(console) | _passed(console)).items()
        for word in ("--set", f"{key}={value}")
    ]


def _link_socket(console: Console) -> None:
    if socket := console.environ.get("ANTHREX_SOCKET"):
        try:
            if _linked_home(socket):
                os.unlink(socket)
            os.makedirs(os.path.dirname(os.path.abspath(socket)), 0o700, exist_ok=True)
            os.symlink(console.home.data_dir + _IN_HOME, socket)
        except OSError as error:
            console.warn(shown(f"warning: {socket} is left as it is: {error.strerror}"))


def config_settings(console: Console, *, is_silent: bool = False) -> dict[str, str]:
    """Convert the file ``ANTHREX_CONFIG`` into settings. As in anthrex, what is wrong in it is reported and stops
    nothing.
    """
    if not (path := console.environ.get("ANTHREX_CONFIG")):
        return {}
    from node.cli.commands.self.imports.anthrex_files import PROTECTED, keys_in, models_of, settings_of

    warn = (lambda _: None) if is_silent else console.warn
    try:
        keys = keys_in(Path(path))
    except Usage as error:
        warn(shown(f"warning: ANTHREX_CONFIG is not used: {error.message}"))
        return {}
    settings, models = list(settings_of(keys)), list(models_of(keys))
    if unused := [one.origin for one in (*settings, *models) if not one.key] + [PROTECTED] * (PROTECTED in keys):
        named = ", ".join(one[:60] for one in unused[:10]) + f" and {len(unused) - 10} more" * (len(unused) > 10)
        warn(
            shown(
                f"warning: without effect in ANTHREX_CONFIG: {named}; "
                f"to see why: hivemesh self import anthrex --dry-run"
            )
        )
    rows = {f"models.{one.key}.{field}": value for one in models if one.key for field, value in one.value.items()}
    return {one.key: one.value for one in settings if one.key} | rows


def _passed(console: Console) -> dict[str, str]:
    """Add the names of ``ANTHREX_CHECK_ENV_PASS`` to the setting ``tasks.check_env``."""
    if not (listed := console.environ.get("ANTHREX_CHECK_ENV_PASS", "").replace(",", " ").split()):
        return {}
    from node.base.config.task_environment import why_never_sent

    for name in listed:
        # An entry that is not a variable name may be a secret, so it is not printed.
        if why := why_never_sent(name):
            console.warn(
                "warning: ANTHREX_CHECK_ENV_PASS cannot pass "
                f"{name if name.isidentifier() and name.isupper() else 'one of its entries'}: {why}"
            )
    names = [name for name in listed if not why_never_sent(name) and name in console.environ]
    return (
        {"tasks.check_env": ",".join(dict.fromkeys((*console.read_settings().tasks_check_env, *names)))}
        if names
        else {}
    )
