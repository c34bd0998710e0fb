"""``init``: sets this machine up, with the agents' plugins first, and checks, upgrades or undoes that."""

from __future__ import annotations

import argparse
import os
import time
from typing import Any

from mesh.base.errors import Usage
from node.base.agents.abilities import abilities_of
from node.base.agents.formats import sessions_of
from node.base.agents.registry import all_of, get_agent, names_with, one_of, title_of
from node.base.config.lost_settings import lost_warnings, remember_settings
from node.base.config.settings import REPLY_AS_USER, Settings, default_settings, set_setting
from node.base.home.lock import make_home
from node.base.operations.caller import refuse_agents_here
from node.cli.client import NodeError
from node.cli.commands.init.skills import name_skills
from node.cli.commands.init.trusted_plugins import settle_trusted
from node.cli.commands.init.weekly_cap import cap_line, set_cap
from node.cli.commands.mail.role import address_of
from node.cli.commands.rule.everywhere import print_local
from node.cli.commands.self.service import install_service, offer_service, start_first_node
from node.cli.console import Console, shown
from node.cli.shared.agents.coverage import print_coverage
from node.cli.shared.agents.further_logins import choose_logins, settings_with
from node.cli.shared.agents.hook_checks import plugins_of, refuse_agents
from node.cli.shared.agents.missing_hooks import list_missing
from node.cli.shared.right_questions import settle_answer_from, settle_runs
from node.coordination.roles.address import check_not_reserved, parse_role_untrusted
from node.hooks.command import hook_argv
from node.hooks.mcp.command import server_argv
from node.hooks.plugins.broken_hooks import check_age
from node.hooks.plugins.install import Change, Plugin
from node.hooks.plugins.verify import check_consent
from node.hooks.rules_file import write_rules_file

Plan = dict[Plugin, list[Change]]

_GIVES_TOOLS = "give the agents tools, slash commands, your messages, mail and lessons"
HOOK_EFFECTS = (
    "show each session's status, and bring its prompts to your inbox",
    "ask you before dangerous commands, such as a force push",
    "ask for unattended agents too, which then wait or skip that command",
    "apply your rules and spending limits to tool calls",
    "save uncommitted work that a command would destroy, for undo",
    _GIVES_TOOLS,
    "keep two agents from editing one file at the same time",
)
_MODES = {
    "check": "list what is missing, and exit with 1 if anything is",
    "upgrade": "rewrite the installed plugins for this version",
    "remove": "take the plugins out of the agents' folders",
}


def register(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``init``."""
    modes = parser.add_mutually_exclusive_group()
    for mode, about in _MODES.items():
        modes.add_argument(f"--{mode}", dest="mode", action="store_const", const=mode, help=about)
    parser.add_argument(
        "--replace-trusted",
        action="store_true",
        help="with --upgrade: also a plugin that Codex trusts; no rule applies there until you trust it again",
    )
    switch = argparse.BooleanOptionalAction
    parser.add_argument(
        "--agent",
        choices=names_with("plugin"),
        metavar="NAME",
        help=f"only {one_of(names_with('plugin'))}; default: all that are installed",
    )
    parser.add_argument("--hooks", action=switch, help="install the plugins with the hooks; --yes does too")
    parser.add_argument("--all-logins", action=switch, help="add the agents' other logins, such as ~/.claude-work")
    parser.add_argument(
        "--status-line", action=switch, help="read Claude Code's quota from its status line; your own one stays"
    )
    parser.add_argument("--service", action=switch, help="start HiveMesh at login")
    parser.add_argument(
        "--runs",
        choices=("mine", "ask", "off"),
        metavar="mine|ask|off",
        help="tasks of your other machines: start, ask or refuse",
    )
    parser.add_argument(
        "--answer-from",
        metavar="MACHINE,...",
        help="machines that may control sessions here and allow their prompts; '' for none",
    )
    parser.add_argument(
        "--weekly-usd",
        metavar="USD",
        help="pause the agents here when all your machines have spent this in a week; 0 for no cap",
    )
    parser.add_argument(
        "--role", metavar="NAME", help="role of the sessions in the current folder, by which mail finds them"
    )
    parser.set_defaults(act=_init)


def _init(arguments: argparse.Namespace, console: Console) -> int:
    mode = arguments.mode
    for option in ("hooks", "all_logins", "status_line", "service", "runs", "answer_from", "weekly_usd", "role"):
        if mode and getattr(arguments, option) is not None:
            raise Usage(f"init: --{option.replace('_', '-')} does not go with --{mode}", hint="hivemesh init --help")
    if arguments.replace_trusted and mode != "upgrade":
        raise Usage("init: --replace-trusted needs --upgrade", hint="hivemesh init --upgrade --replace-trusted")
    settings = _settings(console, or_defaults=mode == "remove")
    plugins = [plugin for plugin in plugins_of(console, settings) if arguments.agent in (None, plugin.agent)]
    if mode == "check":
        return _check(
            console, [one for one in plugins if arguments.agent or one.part.is_expected or one.is_installed()]
        )
    refuse_agents("init", console.home, plugins)
    if mode == "remove":
        answer = _remove(console, plugins)
    elif mode:
        answer = _upgrade(console, plugins, is_agreed=arguments.replace_trusted)
    else:
        answer = _set_up(arguments, console, plugins)
    if console.as_json:
        console.json(answer)
    return 0


def _settings(console: Console, *, or_defaults: bool = False) -> Settings:
    """Read the settings; with ``or_defaults`` an invalid file does not keep the user from uninstalling."""
    home = console.home
    try:
        return console.read_settings()
    except Usage:
        if not or_defaults:
            raise
    return default_settings(home, console.environ)


def _check(console: Console, plugins: list[Plugin]) -> int:
    missing = list_missing(console, plugins, with_older=True)
    if console.as_json:
        console.json({"missing": [one._asdict() | {"mend": console.advice(one.mend)} for one in missing]})
    for one in missing:
        _print(console, f"{one.agent or one.check}: {one.found}")
        _print(console, console.advice(f"  to fix: {one.mend}"))
    if not missing:
        _print(console, f"nothing is missing for {_titles(plugins)}" if plugins else "nothing is missing")
        print_coverage(console)
    console.flush()
    for plugin in plugins:
        if plugin.part.trust and (older := check_age(plugin)):
            console.note(f"{plugin.agent}: {shown(older.found)}; to update it: {older.mend}")
    return 1 if missing else 0


def _check_options(arguments: argparse.Namespace, console: Console) -> None:
    """Refuse, before anything is written, the options that would fail later."""
    if (arguments.answer_from or arguments.role is not None) and not console.has_node():
        why = (
            "--answer-from needs the running node, which knows your machines"
            if arguments.answer_from
            else "--role needs the running node"
        )
        raise Usage(why, hint="hivemesh up -d")
    if arguments.role is not None:
        check_not_reserved(parse_role_untrusted(arguments.role).role)


def _set_up(arguments: argparse.Namespace, console: Console, plugins: list[Plugin]) -> dict[str, object]:
    _check_options(arguments, console)
    cap = None if arguments.weekly_usd is None else cap_line(arguments.weekly_usd)
    logins = []
    if arguments.hooks is not False or arguments.all_logins:
        logins = choose_logins(console, _settings(console), arguments.agent, wanted=arguments.all_logins)
    if logins:
        refuse_agents("init", console.home, logins)
        known = {plugin.folder.resolve() for plugin in plugins}
        plugins = [*plugins, *(one for one in logins if one.folder.resolve() not in known)]
    plan = {} if arguments.hooks is False else _plan_install(console, plugins)
    if not plugins:
        absent = f"{title_of(arguments.agent)} was not" if arguments.agent else "no agent that takes hooks was"
        console.warn(f"{absent} found, so no hooks are installed; later: hivemesh init")
    if any(plan.values()) and not _confirm_hooks(console, plan, is_agreed=bool(arguments.hooks)):
        plan, logins = {}, []
    _make_home(console)
    for key, folders in settings_with(logins, _settings(console)).items():
        _set(console, key, ",".join(folders))
    for key, value in (("sessions.answer_from", arguments.answer_from), ("runs", arguments.runs)):
        if value is not None:
            _set(console, key, value)
    _install(console, plan)
    if not (console.verbose or arguments.hooks):
        allow_replies(console, [plugin for plugin, changes in plan.items() if changes])
    if arguments.status_line is not None:
        _set_status_line(console, plugins, plan, wanted=arguments.status_line)
    answer = _changes(plan)
    _set_cap(console, cap)
    if arguments.role is not None:
        _print(console, bind_folder(console, arguments.role))
    if arguments.service:
        install_service(console)
        _print(console, "the node starts at login")
    # Other commands print --all-logins as a fix, so it asks about nothing else.
    if console.asks_person() and not arguments.all_logins:
        _ask_rest(arguments, console, has_hooks=bool(plan))
        _offer_model(console)
        name_skills(console)
    if logins and console.has_node():
        console.warn("to count their sessions, restart the node: hivemesh down, then hivemesh up -d")
    if not console.has_node():
        console.note("status and inbox need the node, rules do not; to start it: hivemesh up -d")
    print_coverage(console)
    return answer


def _plan_install(console: Console, plugins: list[Plugin], *, is_agreed: bool = False) -> Plan:
    """Plan an installation; with ``is_agreed`` it also replaces the plugins that an agent must then trust again."""
    settle_trusted(console, plugins, _settings(console), is_agreed=is_agreed)
    return {plugin: plugin.plan_install() for plugin in plugins}


def _set_status_line(console: Console, plugins: list[Plugin], plan: Plan, *, wanted: bool) -> None:
    """Edit the status line in each folder of Claude Code that has the plugin, and add the changes to a plan."""
    installed = [plugin for plugin in plugins if plugin.part.has_status_line and plugin.is_installed()]
    if wanted and not installed:
        raise Usage("--status-line needs the plugin for Claude Code", hint="hivemesh init --hooks --status-line")
    for plugin in installed:
        plan[plugin] = [*plan.get(plugin, ()), *plugin.set_status_line(wanted=wanted)]
        _print(
            console, f"the status line in {plugin.settings_file} {'reports' if wanted else 'does not report'} the quota"
        )


def _confirm_hooks(console: Console, plan: Plan, *, is_agreed: bool) -> bool:
    plugins = [plugin for plugin, changes in plan.items() if changes]
    if console.asks_person() and not console.verbose and not is_agreed:
        console.text(f"HiveMesh will {summarise_hooks(plugins)}", indent=0)
        console.flush()
    else:
        _describe_hooks(console, plugins)
    if console.verbose:
        _show(console, plan, installing=True)
    return is_agreed or console.ask("Install the hooks?", default=True)


def summarise_hooks(plugins: list[Plugin]) -> str:
    """Say in the words after "HiveMesh will" what the hooks do; with a short clause before it, it fits three lines."""
    titles = {plugin.title for plugin in plugins}
    agents = _titles(plugins) if len(titles) <= 2 else f"your {len(titles)} agents"
    return (
        f"add hooks to {agents}. They show sessions, send your replies as prompts, add tools and mail, "
        "apply your rules, and make even unattended agents ask before dangers like a force push."
    )


def allow_replies(console: Console, plugins: list[Plugin]) -> None:
    """Let the mod submit replies, if a person has agreed to :func:`summarise_hooks` and has not decided otherwise."""
    has_mod = any(sessions_of(plugin.agent).has_mod for plugin in plugins)
    if has_mod and console.asks_person() and REPLY_AS_USER not in _settings(console).stated:
        _set(console, REPLY_AS_USER, "on", is_shown=False)


def _describe_hooks(console: Console, plugins: list[Plugin]) -> None:
    """Say what the hooks will do, and where they are installed."""
    account = os.path.expanduser("~")
    folders = (one.folder for one in plugins)
    places = (f"~/{one.relative_to(account)}" if one.is_relative_to(account) else str(one) for one in folders)
    _print(console, f"HiveMesh adds a plugin with hooks to {_titles(plugins)}. It will:")
    has_tools = any(abilities_of(get_agent(one.agent))["tools"] for one in plugins)
    for effect in HOOK_EFFECTS:
        if effect == _GIVES_TOOLS and not has_tools:
            _print(console, "  - give the agents your messages, mail and lessons")
        else:
            _print(console, f"  - {effect}")
    _print(console, f"Its files go to {all_of(list(places))}.")
    _print(console, console.advice("To list them first: hivemesh init -v; to remove them: hivemesh init --remove"))
    console.flush()


def install_hooks(console: Console, plugins: list[Plugin]) -> None:
    """Install the plugins, to which the person has agreed.

    Raises:
        MeshError: An agent is calling, or the files cannot be written.
    """
    refuse_agents("init", console.home, plugins)
    plan = _plan_install(console, plugins)
    _make_home(console)
    _install(console, plan)


def _set_cap(console: Console, line: str | None) -> None:
    if line is not None:
        _print(console, set_cap(console, line))
    if line:
        print_local(console, line)


def _ask_rest(arguments: argparse.Namespace, console: Console, *, has_hooks: bool) -> None:
    """Ask what no option has answered; ``--yes`` never answers these, because they grant rights."""
    if arguments.service is None:
        offer_service(console)
    # Only on a terminal: a script goes on with `up` and its options, or builds an image that must hold no key.
    start_first_node(console)
    settle_runs(console)
    if arguments.answer_from is None:
        settle_answer_from(console)
    if has_hooks and (bound := ask_role(console)):
        _print(console, bound)


def offer_memory(console: Console) -> None:
    """Ask about shared memory, unless the person has decided, and store the answer."""
    if "hive.memory" in _settings(console).stated or console.yes:
        return
    console.warn("Claude Code keeps a memory of each project. Agents trust it, even if wrong.")
    is_shared = console.ask("Share this memory with your other machines that say yes too?")
    _set(console, "hive.memory", "mine" if is_shared else "off", is_shown=False)


def _offer_model(console: Console) -> None:
    from node.cli.commands.init.choose_model import choose_model

    settings = _settings(console)
    if not settings.brain_url and (chosen := choose_model(console)):
        if settings.brain_key_file:
            _set(console, "brain.key_file", "")  # It is another server's key.
        _set(console, "brain.model", chosen.model)
        _set(console, "brain.url", chosen.url)
        console.note("the model only advises; to let it answer in `rule mode auto`: hivemesh rule drill")


def _set(console: Console, key: str, value: str, *, is_shown: bool = True) -> None:
    if not console.has_node():
        set_setting(console.home, key, value)
    else:
        console.call("config.set", {"key": key, "value": value})
    if is_shown:
        _print(console, f"{key} = {value}")


def _make_home(console: Console) -> None:
    warnings = make_home(console.home)
    refuse_agents_here("init", console.home)  # Records that a person made a new home.
    console.warn_each(warnings)


def _upgrade(console: Console, plugins: list[Plugin], *, is_agreed: bool) -> dict[str, object]:
    plan = _plan_install(console, [plugin for plugin in plugins if plugin.is_installed()], is_agreed=is_agreed)
    if not plan:
        console.warn("no plugin is installed; to install them: hivemesh init")
        return _changes(plan)
    _show(console, plan, installing=True)
    _make_home(console)
    return _install(console, plan)


def _install(console: Console, plan: Plan) -> dict[str, object]:
    remember_settings(console.home)
    console.warn_each(lost_warnings(console.home))
    # First, because a hook without this file asks before every call.
    write_rules_file(console.home, _settings(console))
    for plugin in plan:
        plugin.install(time.time_ns() // 1_000_000)
        if plan[plugin] and not plugin.is_kept:
            plugin.part.reload(plugin.folder)
        if plan[plugin] and (hosts := _other_hosts(plugin)):
            _print(console, f"{plugin.folder} is shared with {hosts}; each machine keeps its own rules and sessions")
    if changed := [plugin for plugin, changes in plan.items() if changes]:
        _print(console, f"installed for {_titles(changed)}; restart their sessions to load the plugin")
    elif current := [plugin for plugin in plan if not plugin.is_kept]:
        _print(console, f"the plugin is up to date for {_titles(current)}")
    console.flush()
    for plugin in plan:
        if problem := check_consent(
            plugin, console.environ, _settings(console, or_defaults=True).programs[plugin.agent]
        ):
            console.warn(shown(problem.found))
            console.warn(f"  to fix: {shown(problem.mend)}")
    return _changes(plan)


def _remove(console: Console, plugins: list[Plugin]) -> dict[str, object]:
    plan = {plugin: plugin.plan_removal() for plugin in plugins}
    _show(console, plan)
    for plugin in plugins:
        if other := plugin.other_home():
            console.warn(f"{shown(plugin.root)} stays: it is the plugin of the home {shown(other)}")
        elif hosts := _other_hosts(plugin):
            console.warn(f"{shown(plugin.root)} stays for the machines that share it: {hosts}")
        plugin.remove()
        if plan[plugin] and plugin.root.is_dir() and not any(plugin.root.iterdir()):
            console.note(f"the empty folder {shown(plugin.root)} stays, because running sessions need it")
    _print(
        console,
        "removed; running sessions keep the hooks until they end" if any(plan.values()) else "no plugin is installed",
    )
    return _changes(plan)


def _show(console: Console, plan: Plan, *, installing: bool = False) -> None:
    """Print the planned changes; with ``-v`` also the content of the plugin's files."""
    for plugin, changes in plan.items():
        if not changes:
            continue
        _print(console, f"{plugin.title}, in {plugin.folder}:")
        for change in changes:
            _print(console, f"  {change.action} {change.path.relative_to(plugin.folder)}")
            if change.path == plugin.settings_file and (edits := plugin.part.registration):
                content = edits.registration(str(plugin.root)) if installing else ""
            elif change.path == plugin.settings_file:
                content = ""  # The person's settings may hold keys.
            else:
                content = os.fsdecode(change.new or b"") if console.verbose else ""
            for line in filter(None, content.splitlines()):
                _print(console, f"    + {line}")
        if installing:
            _print(console, f"  each hook runs: {' '.join(hook_argv(console.home, plugin.agent, 'EVENT'))}")
        if installing and plugin.part.servers_file:
            _print(console, f"  the tools' server: {' '.join(server_argv(console.home))}")
    console.flush()


def _print(console: Console, text: str) -> None:
    if not console.as_json:
        console.text(shown(text))


def _other_hosts(plugin: Plugin) -> str:
    return shown(", ".join(one.host for one in plugin.other_machines().values()))


def _titles(plugins: list[Plugin]) -> str:
    return all_of(list(dict.fromkeys(plugin.title for plugin in plugins)))


def _changes(plan: Plan) -> dict[str, object]:
    return {
        "changes": [
            {"agent": plugin.agent, "action": one.action, "path": str(one.path)}
            for plugin in plan
            for one in plan[plugin]
        ],
        "kept_trusted": [{"agent": plugin.agent, "folder": str(plugin.folder)} for plugin in plan if plugin.is_kept],
    }


def bind_folder(console: Console, role: str) -> str:
    """Bind a role to the current folder; returns a sentence about it."""
    folder = _folder()
    if not folder:
        raise Usage("the current directory no longer exists", hint="change to another directory")
    found: Any = console.call("mail.role.bind", {"role": role, "folder": folder})
    return f"sessions in {shown(folder)} have the role {address_of(found)}"


def ask_role(console: Console) -> str:
    """Ask for a role if the current folder is the top of a repository and has none; returns a sentence, or an empty
    text.
    """
    folder = _folder()
    if not folder or not os.path.lexists(f"{folder}/.git"):
        return ""
    found: Any = console.call("role.show", {"cwd": folder})
    while not found["role"]:
        line = console.read_answer("Optional: a role for the agents here, such as impl, to get mail? [none]")
        if (answer := line.strip()).lower() in ("", "n", "no", "none"):
            break
        try:
            return bind_folder(console, answer)
        except NodeError as error:
            console.warn(shown(error.message))
    return ""


def _folder() -> str:
    try:
        return os.getcwd()
    except OSError:
        return ""
