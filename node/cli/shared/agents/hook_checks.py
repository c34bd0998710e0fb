"""Checks of the agents' hooks, as ``init --check`` and ``doctor`` report them."""

from __future__ import annotations

import os
import pwd
import time

from node import VERSION
from node.base.agents.parts.plugin import Problem
from node.base.agents.registry import get_agent, title_of
from node.base.config.settings import Settings
from node.base.home.paths import Home
from node.base.operations.caller import judge, read_chain, read_makers
from node.base.operations.checks import Check
from node.cli.console import Console, age
from node.cli.shared.agents.further_logins import describe_login
from node.cli.shared.agents.missing_hooks import check_rules
from node.hooks.last_event import last_heard
from node.hooks.plugins.broken_hooks import check_age
from node.hooks.plugins.install import Plugin, find_plugins
from node.hooks.plugins.logins import ADD_LOGINS, further_logins, named_folders
from node.hooks.plugins.verify import check_consent, check_files, probe_hook, probe_tools
from node.hooks.protocol import TRIAL_COMMAND
from node.machines.doctor.lapses.record import AgentRecord, describe, likely_causes, open_records

_TROUBLES = {"plugin": "plugin", "gate": "plugin", "tools": None, "trust": "trust"}


def plugins_of(console: Console, settings: Settings) -> list[Plugin]:
    """List the plugins for the agents' folders in the settings, and those that were installed elsewhere."""
    return find_plugins(console.home, named_folders(settings), console.environ)


def refuse_agents(command: str, home: Home, plugins: list[Plugin]) -> None:
    """Refuse agents, also on a new home: with its rules an agent could allow itself every call.

    An agent that started a node of its own, for a test, may only use agents' folders outside the account's home folder.
    """
    try:
        account = os.path.realpath(pwd.getpwuid(os.getuid()).pw_dir)
    except KeyError:
        account = "/"
    of_account = any(plugin.folder.resolve().is_relative_to(account) for plugin in plugins)
    chain = read_chain(os.getpid())
    judge(command, chain, (), frozenset() if of_account else read_makers(home), readable=bool(chain))


def check_hooks(console: Console, settings: Settings) -> list[Check]:
    """Make the rows of ``doctor``; an agent without the plugin gets advice, a further login without it a warning,
    and a guard that is installed but off fails.
    """
    rows: list[Check] = []
    plugins = plugins_of(console, settings)
    for plugin in plugins:
        if not plugin.is_installed():
            rows.append(
                Check(
                    "plugin",
                    "warn" if any(one.agent == plugin.agent and one.is_installed() for one in plugins) else "ok",
                    f"{plugin.agent}: none in {plugin.folder}, so no rules hold and no prompts reach the inbox",
                    "hivemesh init",
                )
            )
            continue
        if older := check_age(plugin):
            rows.append(Check("plugin", "warn", f"{plugin.agent}: {older.found}", older.mend))
        else:
            rows.append(_row("plugin", plugin, "warn", check_files(plugin), f"version {VERSION} in {plugin.root}"))
        consent = check_consent(plugin, console.environ, settings.programs[plugin.agent])
        if consent or plugin.part.trust:
            rows.append(_row("trust", plugin, "warn", consent, "the hooks are trusted"))
        rows.append(_heard(console, plugin))
        broken = check_rules(console) or probe_hook(plugin, console.environ)
        if broken or not consent:
            rows.append(_row("gate", plugin, "fail", broken, "the installed hook stopped a made-up force push"))
        if plugin.part.servers_file:
            rows.append(_tools(console, plugin, settings))
    rows += _check_records(console, plugins)
    for login in further_logins(console.home, settings, console.environ):
        rows.append(Check("plugin", "warn", describe_login(login), ADD_LOGINS))
    return rows


def _check_records(console: Console, plugins: list[Plugin]) -> list[Check]:
    """Say what each agent was seen to do with the rules; a running node names the lapses itself."""
    records = open_records(console.home).state
    has_node = console.has_node()
    trial = f"to try one, tell a new session: run `{TRIAL_COMMAND}`"
    if not has_node:
        trial = f"to try one: hivemesh up -d, and tell a new session: run `{TRIAL_COMMAND}`"
    rows = []
    for agent in dict.fromkeys(plugin.agent for plugin in plugins if plugin.is_installed()):
        record = records.get(agent, AgentRecord())
        found = f"{title_of(agent)} has not been seen to obey a denial"
        if record.obeyed_ms:
            version = record.obeyed_version or "(unknown version)"
            found = f"{title_of(agent)} {version} last obeyed a denial {age(time.time() - record.obeyed_ms / 1000)} ago"
        rows.append(Check("denial", "ok", found, trial))
    for agent, record in records.items():
        if any(lapse.kind == "unguarded" for lapse in record.lapses):
            causes = f"{agent}: likely causes of the unguarded call: {likely_causes(agent)}"
            rows.append(Check("hooks", "warn", causes, trial))
        if record.lapses and not has_node:
            mend = "to dismiss this: hivemesh up -d, then hivemesh inbox"
            rows.append(Check("warning", "warn", f"{describe(agent, record.lapses)}; {mend}"))
    return rows


def _tools(console: Console, plugin: Plugin, settings: Settings) -> Check:
    if settings.tools == "off":
        return Check("tools", "ok", f"{plugin.agent}: switched off by the setting tools")
    has_node = console.has_node()
    good = "the installed server lists its tools" + (
        ", and the node answered a call" if has_node else "; calls need the node"
    )
    return _row("tools", plugin, "warn", probe_tools(plugin, console.environ, has_node=has_node), good)


def _row(check: str, plugin: Plugin, state: str, problem: Problem | None, good: str) -> Check:
    if problem is None:
        return Check(check, "ok", f"{plugin.agent}: {good}")
    return Check(check, state, f"{plugin.agent}: {problem.found}", problem.mend, _TROUBLES[check])


def _heard(console: Console, plugin: Plugin) -> Check:
    heard = last_heard(console.home).get(plugin.agent)
    if heard is None or heard["at_ms"] < plugin.receipt.since_ms:
        mend = f"send a prompt in a new session of {plugin.title} {get_agent(plugin.agent).tested[0]} or newer"
        return Check("hooks", "warn", f"{plugin.agent}: no event heard since the plugin was installed", mend, "unheard")
    return Check(
        "hooks", "ok", f"{plugin.agent}: last heard {heard['event']}, {age(time.time() - heard['at_ms'] / 1000)} ago"
    )
