"""The questions that set a new machine up: one for the hooks and the start at login, and one for lessons."""

from __future__ import annotations

import copy

from mesh.base.errors import MeshError
from node.base.system.processes import DARWIN
from node.cli.commands.init.command import allow_replies, install_hooks, summarise_hooks
from node.cli.commands.self.service import find_service, install_service, note_network, warn_without_service
from node.cli.console import Console, shown
from node.cli.shared.agents.further_logins import describe_login
from node.cli.shared.agents.hook_checks import plugins_of
from node.cli.shared.agents.missing_hooks import list_missing
from node.hooks.plugins.logins import ADD_LOGINS, further_logins


def offer_setup(console: Console) -> str:
    """Offer the hooks and the service, as far as they are possible and missing.

    Returns:
        The problems, which were also printed; a failed step does not stop the next one. Empty if there are none.
    """
    settings = console.read_settings()
    found = plugins_of(console, settings)
    plugins = [one for one in found if not one.is_installed() and not one.other_home()]
    service = find_service(console.home, console.environ)
    # A home that --home names is mostly one for a test.
    is_wanted = not console.home.one_folder and not service.file.exists()
    # macOS keeps a launchd agent from the local network, and not a node that a terminal has started.
    at_login = is_wanted and not DARWIN and service.available().works
    steps = []
    if at_login:  # Lingering is turned on where it is off.
        steps.append("start at every boot" if service.lingers() is False else "start at every login")
    steps.append(summarise_hooks(plugins) if plugins else "keep running in the background.")
    console.text(f"HiveMesh will {', and '.join(steps)}", indent=0)
    console.flush()
    note_network(console)
    stays_off = warn_without_service(console) if is_wanted and not at_login else ""
    if not plugins and not at_login:
        return stays_off  # Without a question, the TUI covers the warning at once.
    if not console.ask("Set this machine up?", default=True):
        console.note("to do it later, step by step: hivemesh init")
        return ""
    agreed = copy.copy(console)
    agreed.yes = True
    problems = []
    try:
        install_hooks(agreed, plugins)
        allow_replies(console, plugins)
        problems += [f"{one.found}; to fix: {one.mend}" for one in list_missing(console, plugins)]
    except MeshError as error:
        problems.append(_warn(console, f"the hooks are not installed: {error.message}; again: hivemesh init"))
    try:
        if at_login:
            install_service(agreed)
    except MeshError as error:
        problems.append(_warn(console, f"HiveMesh does not start at login: {error.message}"))
    for login in further_logins(console.home, settings, console.environ):
        problems.append(_warn(console, f"{describe_login(login)}; to fix: {ADD_LOGINS}"))
    return shown(". ".join(problems))


def _warn(console: Console, problem: str) -> str:
    console.warn(f"warning: {shown(problem)}")
    return problem
