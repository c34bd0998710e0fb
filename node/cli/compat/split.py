"""Splits a line of claudectl into lines that have one counterpart each: its standing options first, the full screen
last.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping
from contextlib import suppress

from mesh.base.errors import Damaged, Usage
from node.base.config.gate_rules import InvalidRule, parse_rule_untrusted
from node.cli.compat.brain import STARTER, has_starter, lite_lines, model_lines, removals
from node.cli.compat.claudectl import FLEET, budget_line
from node.cli.compat.row import HELP_FLAGS, NewLine
from node.cli.console import Console, counted
from node.hooks.gate.rules.claudectl_import import convert_untrusted

_NEED_THE_NODE = (
    *("fleet", "session", "mail", "claim", "lesson", "spend", "job", "invite", "delegate", "task", "self events"),
    *("share add", "share list", "share remove", "share audit", "machine connect", "machine list", "machine forget"),
    *("machine key", "rule mode advise", "rule mode auto", "rule stats", "rule log", "rule review", "rule suggest"),
    *("rule drill", "rule list --accepted", "rule remove --accepted"),
)
"""Starts of the lines that need the node."""
_STANDING: tuple[Mapping[str, bool], ...] = (
    {"--url": True},
    {"--brain-model": True},
    {"--budget": True, "--kill-on-budget": False},
    {"--webhook": True, "--webhook-on": True},
    {"--notify": False},
)
"""Options that become a setting or rule, each with its companions; True for one with a value."""
_FILTERS = dict.fromkeys(("--filter-status", "--focus", "--search"), True)
_WITHOUT_EFFECT = {
    **dict.fromkeys(("--interval", "-i"), "changes are shown when they happen"),
    "--theme": "the view uses your terminal's colours, and none with NO_COLOR=1",
    "--notify-cooldown": "a notification is repeated after 30 s at the earliest",
    "--log": "the node keeps a log; hivemesh self debug collects it",
    "--debug": "for more in the node's log: hivemesh config set log.level debug",
}
_VARIABLES = {
    "CLAUDECTL_PR_AUTO_POST": "nothing is posted without a command",
    "CLAUDECTL_DEMO_SKILLS": "the demo shows no skills",
    "TYPESAFE_API_KEY": "questions are not sent to a classifier; grants and the index decide",
}
_SETTINGS = "~/.config/claudectl/config.toml"

Takes = Callable[[list[str], str], bool]
"""Tells whether the row of a line knows an option."""


def needs_node(new: list[str]) -> bool:
    """Return whether the node is started for the counterpart of a line, because claudectl needs none."""
    is_local = (new[0] == "job" and (new[1:2] == ["file"] or "--dry-run" in new)) or "--instructions" in new
    return " ".join(new).startswith(_NEED_THE_NODE) and not is_local


def split_line(old: list[str], takes: Takes, console: Console) -> list[list[str]]:
    """Split the arguments of claudectl; the main line is last. The console gets a warning for each option and variable
    without an effect.
    """
    for name in filter(console.environ.get, _VARIABLES):
        if name.startswith("CLAUDECTL") or old[:1] == ["query"]:
            console.warn(f"warning: {name} has no effect; {_VARIABLES[name]}")
    if old[:1] == ["help"] and old[1:]:
        return [[*old[1:], "--help"]]
    if old[:1] == ["init"] and "--brain-url" in old:
        rest, taken = _take(old, {"--brain-url": True})
        return [["--url", *taken[1:]], rest]
    if _lacks_index(old, console):
        return [["query", "index"], old]
    if old[:1] == ["doctor"]:
        _warn_of_rules(console)
    if (old and not old[0].startswith("-")) or not HELP_FLAGS.isdisjoint(old):
        return [old]
    return _split_options(old, takes, console)


def _split_options(old: list[str], takes: Takes, console: Console) -> list[list[str]]:
    old, lines = _standing(old, console)
    rest, mode = _take(old, {"--auto-run": False, "--brain": False})
    modes = [mode] if mode else []
    if "--brain-lite" in rest:
        rest, taken = _take(rest, {"--brain-lite": True})
        if rest:
            raise Usage("--brain-lite goes with no other command")
        return _removals_first([*lines, *modes, *lite_lines("".join(taken[1:]).lower(), console)])
    view = None if (others := _take(rest, _FILTERS)[0]) else _view(rest, console)
    if not others or "--headless" in others:
        _warn_of_rules(console)
        if mode and not any(line[0] == "--url" for line in lines):
            chosen, drill = model_lines(console, answers="--auto-run" in mode)
            lines = [*chosen, *lines, *drill]
    if view:
        starter = [NewLine(STARTER)] if "--auto-run" in mode and not has_starter(console) else []
        return [*lines, *modes, *starter, view]
    if rest and mode and not takes(rest, "--brain"):
        return [*lines, mode, rest]
    return [*lines, old] if old or not lines else lines


def _removals_first(lines: list[list[str]]) -> list[list[str]]:
    """Put the removals of rules first, the last rule first: their numbers are those from before any change."""
    return sorted(
        lines, key=lambda line: -int(line[2]) if line[:2] == ["rule", "remove"] and line[2].isdecimal() else 0
    )


def _standing(old: list[str], console: Console) -> tuple[list[str], list[list[str]]]:
    """Take out the options without an effect, and make a line of each standing one."""
    for name, why in _WITHOUT_EFFECT.items():
        old, taken = _take(old, {name: name != "--debug"})
        if taken:
            console.warn(f"warning: {name} has no effect; {why}")
    lines: list[list[str]] = []
    for options in _STANDING:
        name, *companions = options
        if name in old:
            old, taken = _take(old, options)
            lines += [*_other_budgets(taken, console), taken] if name == "--budget" else [taken]
        elif companions and companions[0] in old:
            raise Usage(f"{companions[0]} needs {name}")
    return old, lines


def _view(filters: list[str], console: Console) -> NewLine | None:
    """Write the line of the full screen; None without a terminal for it."""
    if not (console.on_terminal and console.may_ask()) or console.environ.get("TERM") == "dumb":
        return None
    line, left = NewLine(["fleet", "tui", "--keys", "claudectl"]), iter(filters)
    for name in left:
        if (value := next(left, "--")).startswith("--"):
            raise Usage(f"{name} needs a value")
        line += (
            [word for word in form(value) if word != "--all"]
            if callable(form := FLEET.get(name))
            else [f"{name}={value}"]
        )
    return line


def _other_budgets(taken: list[str], console: Console) -> list[NewLine]:
    """Remove the budgets of earlier lines, which would hold instead of this one; a higher one with another act stays as
    a second step.
    """
    from node.inbox.notices.rule_handlers import own_lines

    new = parse_rule_untrusted(budget_line(taken[taken.index("--budget") + 1 :], "--kill-on-budget" in taken)).pairs
    replaced = []
    for line in own_lines(console.home):
        with suppress(InvalidRule):
            old = parse_rule_untrusted(line).pairs
            is_budget = old.keys() == new.keys() and old["per"] == "session" and old["then"] in ("ask", "end")
            if is_budget and old != new and (old["then"] == new["then"] or float(old["usd"]) <= float(new["usd"])):
                replaced.append(line)
    return removals(console, replaced)


def _warn_of_rules(console: Console) -> None:
    """Name the denials and limits of claudectl's own file that do not hold here, because that file is read only by
    ``import``.
    """
    if not os.path.isfile(path := os.path.expanduser(_SETTINGS)):
        return
    from pathlib import Path

    from node.hooks.gate.rules.claudectl_settings import read_settings
    from node.inbox.notices.rule_handlers import own_lines

    with suppress(Usage, Damaged):
        wanted = [
            part.line for part in convert_untrusted(read_settings(Path(path))) if part.line and not part.needs_yes
        ]
        if missing := set(wanted).difference(str(parse_rule_untrusted(line)) for line in own_lines(console.home)):
            console.warn(
                f"warning: {counted(len(missing), 'rule')} of {_SETTINGS} not in force; move that file away, or: "
                "hivemesh self import claudectl"
            )


def _lacks_index(old: list[str], console: Console) -> bool:
    """Return whether a line is about the current repository, which claudectl indexes unasked, and that has no index."""
    is_server = old[:2] == ["query", "serve"] or old == ["query", "stdio"]
    if not (is_server or old[:2] == ["access", "grant"]) or not {*HELP_FLAGS, "--no-index"}.isdisjoint(old):
        return False
    from node.cli.commands.share.index.stdio import current_project
    from query.search.index import index_path

    try:
        project = current_project(console.home.index_dir)
    except Usage:
        return False
    is_meant = is_server or _take(old, {"--project": True})[1] == ["--project", project]
    return is_meant and not os.path.isfile(index_path(console.home.index_dir, project))


def _take(old: list[str], options: Mapping[str, bool]) -> tuple[list[str], list[str]]:
    """Separate some options, with their values, from the other arguments."""
    rest: list[str] = []
    taken: list[str] = []
    for at, word in enumerate(old):
        is_value = at > 0 and options.get(old[at - 1], False) and not word.startswith("--")
        (taken if word in options or is_value else rest).append(word)
    return rest, taken
