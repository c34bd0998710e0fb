"""``service``: starts this machine's node at login, as a systemd user service or a launchd agent."""

from __future__ import annotations

import argparse
import getpass
import hashlib
import os
import shutil
import subprocess
import sys
import time
from collections.abc import Mapping
from typing import Any

from mesh.base.errors import MeshError, OurFault
from node.cli.client import call
from node.cli.console import Console, shown
from node.cli.node.daemonize import READY_S, run_in_background, stop_node
from node.config.file import Value
from node.control.caller import refuse_agents_here
from node.control.checks import Check
from node.home.lock import lock_holder, make_home, write_note
from node.home.paths import Home
from node.system.launchd import LaunchdService
from node.system.program import installed_command
from node.system.systemd import SystemdService
from node.system.user_service import Definition, service_environment

Service = SystemdService | LaunchdService

SPAWN_S = 3.0
"""Seconds in which the service manager must have started the node's process; later the service counts as failed."""
TOOLS = ("git", "bwrap", "claude", "codex", "node", "python3", "uv", "cargo", "go")
"""Programs that tasks often need. ``doctor`` warns if a terminal finds one of them and the service does not."""
LINGER = "loginctl enable-linger"


def register(name: str, parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``service``."""
    inner = parser.add_subparsers(metavar="install|remove|status", required=True)
    inner.add_parser("install", help="start the node at login, and run it as a service from now on").set_defaults(act=_install)
    inner.add_parser("remove", help="no longer start the node at login").set_defaults(act=_remove)
    inner.add_parser("status", help="show whether the node starts at login").set_defaults(act=_status)


def find_service(home: Home, environ: Mapping[str, str]) -> Service:
    """Return the service of a home, which may not be installed.

    Args:
        home: The node's folders; each home that ``--home`` names has a service of its own.
        environ: Environment of the command.
    """
    name = "hivemesh"
    if home.one_folder:
        name += "-" + hashlib.blake2b(os.fsencode(os.path.realpath(home.data_dir)), digest_size=4).hexdigest()
    return LaunchdService(name, environ) if sys.platform == "darwin" else SystemdService(name, environ)


def _install(arguments: argparse.Namespace, console: Console) -> int:
    _show(console, install_service(console))
    return 0


def install_service(console: Console) -> Service:
    """Start the node at login, and by its service now.

    Raises:
        MeshError: This user has no service manager, or the service cannot be written.
    """
    service = find_service(console.home, console.environ)
    _set_up(console, service)
    if lock_holder(console.home) is None and _run_by_service(console, service) is None:
        console.warn("warning: the service did not start the node; `hivemesh up -d` shows why")
    _keep_after_logout(console, service)
    return service


def _set_up(console: Console, service: Service) -> None:
    """Write and register the service; a node that runs already is restarted by it."""
    refuse_agents_here("service install", console.home, creates=False)
    found = service.available()
    if not found.works:
        raise OurFault(
            f"{service.manager} does not manage services of this user here: {found.text}",
            hint="log in directly (not with su or sudo), or have another program run `hivemesh up` at boot",
        )
    home = ["--home", console.home.data_dir] if console.home.one_folder else []
    changed = service.register([*installed_command(), *home, "up"], service_environment(console.environ))
    pid = lock_holder(console.home)
    if pid is not None and (changed or pid != service.state().pid):
        stop_node(console.home)
        _run_anyhow(console, service)


def _run_anyhow(console: Console, service: Service) -> dict[str, Any]:
    """Start the node by its service, or in a background process if that fails; returns what a start reports."""
    facts = _run_by_service(console, service)
    if facts is None:
        service.stop()
        # It also reports why the node cannot start, which the service does not.
        facts = run_in_background(console, {})
        console.warn("warning: the service did not start the node, so it runs in the background until you log out")
    return facts


def _run_by_service(console: Console, service: Service) -> dict[str, Any] | None:
    """Start the node by its service, and wait until it is ready.

    Returns:
        The report of the started node; None if the node did not become ready.
    """
    # A node that has just ended may still be known as running, and an old definition may be loaded.
    service.stop()
    began_s = time.monotonic()
    while not service.start().works and time.monotonic() < began_s + SPAWN_S:
        time.sleep(0.2)
    while time.monotonic() < began_s + READY_S:
        try:
            status: Any = call(console.home, "status")
            facts = {key: status[key] for key in ("listen", "advertise", "api", "warnings")}
            return {"name": status["node"]["name"], "fingerprint": status["node"]["fingerprint"], **facts}
        except MeshError:
            if service.state().pid is None and time.monotonic() > began_s + SPAWN_S:
                break
        time.sleep(0.1)
    return None


def start_in_background(console: Console, overrides: Mapping[str, Value]) -> dict[str, Any]:
    """Start the node by its service if it has one, else in a background process.

    Args:
        console: Has the home and the environment.
        overrides: Settings for this run only; with them the node never runs as a service.

    Returns:
        The report of the started node: name, fingerprint, listen, advertise, api, warnings.

    Raises:
        MeshError: The node could not start; see :func:`run_in_background`.
    """
    service = find_service(console.home, console.environ)
    if overrides or lock_holder(console.home) is not None or not service.file.exists():
        return run_in_background(console, overrides)
    return _run_anyhow(console, service)


def offer_service(console: Console) -> None:
    """Ask once whether the node shall start at login; only on a terminal, and only where services can be installed."""
    asked = os.path.join(console.home.data_dir, "run", "service.asked")
    service = find_service(console.home, console.environ)
    if not console.may_ask() or os.path.exists(asked) or service.file.exists() or not service.available().works:
        return
    for warning in make_home(console.home):
        console.warn(f"warning: {shown(warning)}")
    write_note(asked, "")
    # A home that --home names is mostly one for a test.
    if not console.ask("Start this machine's node at every login?", default=not console.home.one_folder):
        return
    try:
        _set_up(console, service)
    except MeshError as error:
        # The command that asked has another task, and goes on with it.
        console.warn(f"warning: {shown(error.message)}\n  {shown(error.hint)}")
        return
    console.note("the node now starts at login; to change that: hivemesh service remove")
    _keep_after_logout(console, service)


def _keep_after_logout(console: Console, service: Service) -> None:
    """Offer to let the user's services run without a login, where they end at logout."""
    if service.lingers() is not False or not (console.yes or console.may_ask()):
        return
    if not console.ask(f"The node and its tasks end when you log out. Keep them running, and start them at boot ({LINGER})?", default=True):
        return
    try:
        # It may ask for a password on the terminal; stdout is for the answer only.
        works = subprocess.run(LINGER.split(), stdout=2, check=False).returncode == 0
    except OSError:
        works = False
    if not works:
        console.warn(f"warning: that was not possible; an administrator can do it: sudo {LINGER} {getpass.getuser()}")


def _remove(arguments: argparse.Namespace, console: Console) -> int:
    refuse_agents_here("service remove", console.home, creates=False)
    service = find_service(console.home, console.environ)
    if service.file.exists():
        pid = lock_holder(console.home)
        by_service = pid is not None and pid == service.state().pid
        if by_service:
            stop_node(console.home)
        service.remove()
        if by_service:
            run_in_background(console, {})
            console.note("the node continues in the background; to stop it: hivemesh down")
        if service.lingers():
            console.note("your other services still run while you are logged out; to end that: loginctl disable-linger")
    _show(console, service)
    return 0


def _status(arguments: argparse.Namespace, console: Console) -> int:
    _show(console, find_service(console.home, console.environ))
    return 0


def _facts(console: Console, service: Service) -> dict[str, object]:
    definition = service.definition()
    state = service.state() if definition else None
    return {
        "installed": definition is not None,
        "manager": service.manager,
        "file": str(service.file),
        "enabled": state is not None and state.enabled,
        "pid": state.pid if state else None,
        "linger": service.lingers() if definition else None,
        "missing": _missing(definition, console.environ) if definition else [],
    }


def _show(console: Console, service: Service) -> None:
    facts = _facts(console, service)
    if console.as_json:
        console.json(facts)
        return
    _, state, found, mend, _ = judge(facts)
    console.line(console.advice(shown(found)))
    if facts["installed"]:
        console.line(f"  file  {shown(facts['file'])}")
        console.line(f"  node  {'runs as this service, pid ' + str(facts['pid']) if facts['pid'] else 'does not run as this service now'}")
    if mend and state != "ok":
        console.note(f"to fix: {mend}")


def _missing(definition: Definition, environ: Mapping[str, str]) -> list[str]:
    """List what this command finds on PATH and the service does not, its own program first."""
    program = definition.command[0] if definition.command else "hivemesh"
    path = definition.environ.get("PATH", "")
    gone = [] if os.access(program, os.X_OK) else [program]
    return gone + [tool for tool in TOOLS if shutil.which(tool, path=environ.get("PATH")) and not shutil.which(tool, path=path)]


def judge(facts: Mapping[str, Any]) -> Check:
    """Judge a service for ``doctor``, by the facts of ``service status``."""
    if not facts["installed"]:
        return Check("service", "ok", "the node does not start at login; `hivemesh service install` changes that")
    if facts["missing"]:
        return Check("service", "warn", f"the service does not find {', '.join(facts['missing'])}", "in a terminal that finds them: hivemesh service install", "service")
    if not facts["enabled"]:
        return Check("service", "warn", f"{facts['file']} exists, but {facts['manager']} does not start it at login", "hivemesh service install", "service")
    if facts["linger"] is False:
        return Check("service", "warn", "the node starts at login, and ends with its tasks when you log out", LINGER, "logout")
    return Check("service", "ok", "the node starts at boot" if facts["linger"] else "the node starts at login")


def check_service(console: Console) -> Check:
    """Check the service of this home; see :func:`judge`. The service manager is called only if one is installed."""
    try:
        return judge(_facts(console, find_service(console.home, console.environ)))
    except MeshError as error:
        return Check("service", "warn", error.message, error.hint, "service")
