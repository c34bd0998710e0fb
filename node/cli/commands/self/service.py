"""``self service``: starts this machine's node at login, as a systemd user service or a launchd agent; or at boot, as a
launchd daemon.
"""

from __future__ import annotations

import argparse
import getpass
import hashlib
import os
import shlex
import shutil
import subprocess
import time
from collections.abc import Mapping
from typing import Any

from mesh.base.errors import MeshError, OurFault, Usage
from node.base import replies
from node.base.agents.all_records import FOLDER_VARIABLES, PROGRAMS
from node.base.config.addresses import is_loopback
from node.base.config.file import Value
from node.base.home.lock import lock_holder, make_home, write_note
from node.base.home.paths import Home
from node.base.home.service_proxy import store_proxy
from node.base.operations.caller import refuse_agents_here
from node.base.operations.checks import Check
from node.base.system.launchd import INSTALL_DAEMON, LOCAL_NETWORK_MEND, NEEDS_SUDO, LaunchDaemon, LaunchdService
from node.base.system.processes import DARWIN
from node.base.system.program import command_line, installed_command
from node.base.system.systemd import SystemdService
from node.base.system.user_service import Definition, service_environment
from node.cli.client import call
from node.cli.console import Console, shown
from node.cli.shared.node.daemonize import READY_S, run_in_background, stop_node

Service = SystemdService | LaunchdService

SPAWN_S = 3.0
"""Seconds in which the service manager must have started the node's process; later the service counts as failed."""
LINKS_S = 15.0
"""Seconds in which a node that launchd has taken over must have its direct links again; else the command warns."""
TOOLS = ("git", "bwrap", *PROGRAMS, "node", "python3", "uv", "cargo", "go")
"""Programs that tasks often need. ``doctor`` warns if a terminal finds one of them and the service does not."""
LINGER = "loginctl enable-linger"


def register(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``service``."""
    inner = parser.add_subparsers(required=True)
    install = inner.add_parser("install")
    install.add_argument(
        "--system",
        action="store_true",
        help="macOS: start it at boot, without a login, as a LaunchDaemon; asks for sudo",
    )
    install.set_defaults(act=_install)
    inner.add_parser("remove").set_defaults(act=_remove)
    inner.add_parser("status").set_defaults(act=_status)


def find_service(home: Home, environ: Mapping[str, str]) -> Service:
    """Return the service of a home, which may not be installed.

    Args:
        home: The node's folders; each home that ``--home`` names has a service of its own.
        environ: Environment of the command.
    """
    if not DARWIN:
        return SystemdService(_name(home), environ)
    daemon = LaunchDaemon(_name(home), environ)
    return daemon if daemon.file.exists() else LaunchdService(_name(home), environ)


def _name(home: Home) -> str:
    if not home.one_folder:
        return "hivemesh"
    return "hivemesh-" + hashlib.blake2b(os.fsencode(os.path.realpath(home.data_dir)), digest_size=4).hexdigest()


def _install(arguments: argparse.Namespace, console: Console) -> int:
    _show(console, install_service(console, system=arguments.system))
    return 0


def install_service(console: Console, *, system: bool = False) -> Service:
    """Start the node at login, or with ``system`` at boot, and by its service now.

    Raises:
        MeshError: This user has no service manager, or the service cannot be written.
    """
    if system and not DARWIN:
        raise Usage(
            "--system is for macOS; here the usual service starts at boot if you let it linger",
            hint="hivemesh self service install",
        )
    if system and os.getuid() == 0 and "SUDO_USER" in console.environ:
        raise Usage(
            "with sudo this would be a node of root",
            hint=f"run it without sudo; it asks for the password: {INSTALL_DAEMON}",
        )
    service = (
        LaunchDaemon(_name(console.home), console.environ) if system else find_service(console.home, console.environ)
    )
    _set_up(console, service)
    if not console.has_node() and _run_by_service(console, service) is None:
        console.warn("warning: the service did not start the node; `hivemesh up -d` shows why")
    _keep_after_logout(console, service)
    return service


def _set_up(console: Console, service: Service) -> None:
    """Write and register the service; a node that runs already is restarted by it."""
    refuse_agents_here("self service install", console.home, creates=False)
    _require(service)
    home = ["--home", console.home.data_dir] if console.home.one_folder else []
    changed = service.register(
        [*installed_command(), *home, "up"], service_environment(console.environ, FOLDER_VARIABLES)
    )
    changed |= store_proxy(console.home, console.environ)
    pid = lock_holder(console.home)
    restarts = pid is not None and (changed or pid != service.state().pid)
    before = _status_of(console.home) if restarts else {}
    if restarts:
        stop_node(console.home)
    if (
        isinstance(service, LaunchDaemon)
        and (agent := LaunchdService(_name(console.home), console.environ)).file.exists()
    ):
        agent.remove()
    if restarts:
        _run_anyhow(console, service)
        _warn_of_losses(console, service, before)


def _require(service: Service) -> None:
    """Raise OurFault unless this command can change the service."""
    found = service.available()
    if found.works:
        return
    if isinstance(service, LaunchDaemon):
        raise OurFault(f"a LaunchDaemon needs sudo: {found.text}", hint=NEEDS_SUDO)
    hint = "log in directly (not with su or sudo), or have another program run `hivemesh up` at boot"
    if isinstance(service, LaunchdService):
        hint = f"log in at the screen, or start the node at boot: {INSTALL_DAEMON}"
    raise OurFault(f"{service.manager} does not manage services of this user here: {found.text}", hint=hint)


def _status_of(home: Home) -> Any:
    try:
        return call(home, replies.STATUS)
    except MeshError:
        return {}


def _linked(status: Mapping[str, Any]) -> dict[str, str]:
    return {link["node"]: link["name"] or link["node"] for link in status.get("links", ()) if link["kind"] == "direct"}


def _warn_of_losses(console: Console, service: Service, before: Mapping[str, Any]) -> None:
    """Name what the node lost by becoming a service: logins that came from the terminal's variables, and under launchd
    the local network.
    """
    after = _status_of(console.home)
    for agent, why_not in after.get("agents", {}).items():
        if why_not and before.get("agents", {}).get(agent) == "":
            console.warn(f"warning: the service does not get this terminal's keys and tokens. {shown(why_not)}")
    end_s = time.monotonic() + LINKS_S
    while isinstance(service, LaunchdService) and (
        lost := [name for node, name in _linked(before).items() if node not in _linked(after)]
    ):
        if time.monotonic() >= end_s:
            mend = (
                "`hivemesh doctor` shows why"
                if isinstance(service, LaunchDaemon)
                else f"macOS may deny it the local network; {LOCAL_NETWORK_MEND}"
            )
            console.warn(
                f"warning: as a service the node has no direct link to {shown(', '.join(lost))}, which it had before. "
                f"{mend}"
            )
            return
        time.sleep(0.5)
        after = _status_of(console.home)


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
            status = console.call(replies.STATUS)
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
    if overrides or console.has_node() or not service.file.exists():
        return run_in_background(console, overrides)
    if isinstance(service, LaunchDaemon) and not service.available().works:
        console.warn(
            "warning: starting the LaunchDaemon needs sudo, so the node runs in the background until the next boot"
        )
        return run_in_background(console, overrides)
    return _run_anyhow(console, service)


def start_node(console: Console, *, names_service: bool = True) -> None:
    """Start this machine's node in the background if none runs, and print a note about it."""
    if not console.has_node():
        facts = start_in_background(console, {})
        note = f"started this machine's node in the background ({shown(facts['name'])}); `hivemesh down` stops it"
        if names_service and not find_service(console.home, console.environ).file.exists():
            note += ", `hivemesh self service install` starts it at every login"
        console.note(note)


def start_first_node(console: Console) -> None:
    """Start the node for a setup."""
    note_network(console)
    start_node(console)


def note_network(console: Console) -> None:
    """On a new machine, say what the network will see of its node."""
    settings = console.read_settings()
    if not console.home.identity_dir.exists() and not all(is_loopback(endpoint.host) for endpoint in settings.listen):
        console.note(f"HiveMesh listens on the network{', and announces itself there' if settings.discovery else ''}.")


def warn_without_service(console: Console) -> str:
    """Warn during a machine's first setup that nothing starts its node again; returns the warning, or nothing."""
    if console.home.one_folder or console.home.identity_dir.exists():
        return ""
    if DARWIN:
        problem = "HiveMesh stays off after a restart of this Mac, until you type `hivemesh` again"
    else:
        program = shutil.which("hivemesh", path=console.environ.get("PATH"))
        command = shlex.join([os.path.abspath(program)] if program else command_line())
        problem = (
            "HiveMesh stays off after a restart, because no service manager runs for you here; "
            f"to fix it, add the line `@reboot {command} up -d` with `crontab -e`"
        )
    console.warn(f"warning: {shown(problem)}")
    return problem


def offer_service(console: Console) -> None:
    """Ask once whether the node shall start at login; only on a terminal, and only where services can be installed.

    A Mac is not asked, because macOS keeps a launchd agent from the local network.
    """
    asked = os.path.join(console.home.data_dir, "run", "service.asked")
    service = find_service(console.home, console.environ)
    if not console.may_ask() or os.path.exists(asked) or service.file.exists():
        return
    if DARWIN or not service.available().works:
        warn_without_service(console)
        return
    console.warn_each(make_home(console.home))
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
    console.note("the node now starts at login; to change that: hivemesh self service remove")
    _keep_after_logout(console, service)


def _keep_after_logout(console: Console, service: Service) -> None:
    """Offer to let the user's services run without a login, where they end at logout."""
    if isinstance(service, LaunchdService) and not service.lingers():
        console.note("macOS may keep the node from the local network, and from folders such as ~/Documents")
        console.note(f"for a Mac that works without a login at its screen, such as a Mac mini: {INSTALL_DAEMON}")
    if service.lingers() is not False or not (console.yes or console.may_ask()):
        return
    if not console.ask(
        f"The node and its tasks end when you log out. Keep them running, and start them at boot ({LINGER})?",
        default=True,
    ):
        return
    try:
        # It may ask for a password on the terminal; stdout is for the answer only.
        works = subprocess.run(LINGER.split(), stdout=2, check=False).returncode == 0
    except OSError:
        works = False
    if not works:
        console.warn(f"warning: that was not possible; an administrator can do it: sudo {LINGER} {getpass.getuser()}")


def _remove(arguments: argparse.Namespace, console: Console) -> int:
    refuse_agents_here("self service remove", console.home, creates=False)
    service = find_service(console.home, console.environ)
    if service.file.exists():
        if isinstance(service, LaunchDaemon):
            _require(service)
        pid = lock_holder(console.home)
        by_service = pid is not None and pid == service.state().pid
        if by_service:
            stop_node(console.home)
        service.remove()
        store_proxy(console.home, {})
        if by_service:
            run_in_background(console, {})
            console.note("the node continues in the background; to stop it: hivemesh down")
        if isinstance(service, SystemdService) and service.lingers():
            console.note("your other services still run while you are logged out; to end that: loginctl disable-linger")
    _show(console, find_service(console.home, console.environ))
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
        runs = f"runs as this service, pid {facts['pid']}" if facts["pid"] else "does not run as this service now"
        console.line(f"  node  {runs}")
    if mend and state != "ok":
        console.note(f"to fix: {mend}")


def _missing(definition: Definition, environ: Mapping[str, str]) -> list[str]:
    """List what this command finds on PATH and the service does not, its own program first."""
    program = definition.command[0] if definition.command else "hivemesh"
    path = definition.environ.get("PATH", "")
    gone = [] if os.access(program, os.X_OK) else [program]
    return gone + [
        tool for tool in TOOLS if shutil.which(tool, path=environ.get("PATH")) and not shutil.which(tool, path=path)
    ]


def judge(facts: Mapping[str, Any]) -> Check:
    """Judge a service for ``doctor``, by the facts of ``self service status``."""
    if not facts["installed"]:
        return Check("service", "ok", "the node does not start at login; `hivemesh self service install` changes that")
    if facts["missing"]:
        return Check(
            "service",
            "warn",
            f"the service does not find {', '.join(facts['missing'])}",
            "in a terminal that finds them: hivemesh self service install",
            "service",
        )
    if not facts["enabled"]:
        return Check(
            "service",
            "warn",
            f"{facts['file']} exists, but {facts['manager']} does not start it at login",
            "hivemesh self service install",
            "service",
        )
    if facts["linger"] is False:
        return Check(
            "service", "warn", "the node starts at login, and ends with its tasks when you log out", LINGER, "logout"
        )
    return Check("service", "ok", "the node starts at boot" if facts["linger"] else "the node starts at login")


def check_service(console: Console) -> Check:
    """Check the service of this home; see :func:`judge`. The service manager is called only if one is installed."""
    try:
        facts = _facts(console, find_service(console.home, console.environ))
    except MeshError as error:
        return Check("service", "warn", error.message, error.hint, "service")
    check = judge(facts)
    if check.state == "ok" and not (facts["installed"] and facts["linger"]) and _is_relay(console):
        fix = "hivemesh self service install" if facts["manager"] == "systemd" else INSTALL_DAEMON
        return Check("service", "warn", "this relay does not start at boot", fix, "service")
    return check


def _is_relay(console: Console) -> bool:
    """Return whether the running node is only a relay, at which nobody logs in."""
    try:
        status = console.call(replies.STATUS, timeout_s=2)
    except MeshError:
        return False
    return bool(status["mesh"]["roles"] == ["relay"])
