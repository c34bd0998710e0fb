"""``rule``: lists, checks and changes the rules for agents. Every subcommand also works while no node runs."""

from __future__ import annotations

import argparse
import os
import re
import shlex
import sys
from collections.abc import Iterator, Sequence
from contextlib import suppress
from itertools import accumulate, groupby
from pathlib import Path
from typing import Any

from mesh.base.errors import MeshError, OurFault, Refused, Usage
from mesh.base.text import text_of
from node.base.agents.registry import NAMES, refusal
from node.base.command_names import shown_spelling
from node.base.config.file import read_keys
from node.base.config.gate_rules import ACTIONS, InvalidRule, masked, parse_rule_untrusted, quoted
from node.base.config.lost_settings import lost_warnings, remember_settings
from node.base.config.settings import parse_setting, remove_from_setting, set_setting
from node.base.config.shared_rules import FILE, read_shared, travelling_text
from node.base.operations.caller import refuse_agents_here
from node.base.projects.work_tree import WorkTree, working_folder
from node.base.system.files import inner_place, opened_user_folder
from node.cli.amounts import typed_usd
from node.cli.client import NodeError
from node.cli.commands.rule.everywhere import (
    Machines,
    ask_machines,
    change_everywhere,
    print_local,
    print_reach,
    shared_lines,
    widening_command,
)
from node.cli.commands.rule.test import compiled_rules
from node.cli.console import Console, counted, shown
from node.cli.folder import current_folder
from node.cli.shared.agents.coverage import print_coverage
from node.cli.shared.node.offline_change import open_change, write_journal
from node.hooks.gate.misnamed_rule_files import misnamed_files
from node.hooks.gate.repository import RULES_FILE, end_rule, list_rules
from node.hooks.gate.rules.claudectl_import import Part, convert_untrusted
from node.hooks.gate.rules.claudectl_settings import read_settings
from node.hooks.gate.rules.unmatched import find_unmatched
from node.hooks.plugins.broken_hooks import check_in_force, check_reach
from node.inbox.notices.rule_handlers import CAUTIOUS, LINE_BYTES_MAX, MORE_MAX, add_lines, own_lines
from node.machines.doctor.protections import plugins_here, sentence, stray_warnings, unhooked_warnings

TEMPLATE = """\
# Rules for the coding agents that work in this repository, read by HiveMesh.
# Only deny, ask and limit count here. Try one: hivemesh rule test Bash "git push -f"
deny command="git push --force* {branch}"
deny command="git push --force* ..{branch}"  # also a push that does not name it
# ask path="migrations/**" say="A migration needs a review"
"""
OWN_FILES = ("~/.config/claudectl/config.toml", "~/.claudectl/policy.toml")
"""Files that ``rule import`` reads by itself; never one of the current folder, which may be a stranger's clone."""
_ORIGINS = {"HEAD": "only in HEAD", "remembered": "no longer in the file; holds until you remove it"}

Row = dict[str, Any]


def register(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``rule``."""
    parser.set_defaults(act=_list)
    inner = parser.add_subparsers()
    inner.add_parser("list")
    add = inner.add_parser("add")
    add.add_argument(
        "lines",
        metavar="LINE",
        nargs="+",
        help="such as 'deny command=\"npm publish\"'; - reads it from stdin, for a secret URL",
    )
    add.add_argument("--everywhere", action="store_true", help="apply it to all your machines, not only this one")
    add.set_defaults(act=_add)
    remove = inner.add_parser("remove")
    remove.add_argument("number", metavar="N", type=int, help="its number in `hivemesh rule`")
    remove.set_defaults(act=_remove)
    inner.add_parser("init").set_defaults(act=_init)
    inner.add_parser("check").set_defaults(act=_check)
    taking = inner.add_parser("import")
    taking.add_argument("file", metavar="FILE", nargs="?", help=f"default: {' and '.join(OWN_FILES)}")
    taking.set_defaults(act=_import)


def _rows(console: Console) -> list[Row]:
    """List the own lines, those for all machines and those of the current repository, not masked."""
    rows: list[Row] = []

    def add(rule: str, origin: str, file: str, line: int | None, state: str, why: str | None) -> None:
        rows.append(
            {
                "number": len(rows) + 1,
                "rule": rule,
                "origin": origin,
                "file": file,
                "line": line,
                "state": state,
                "why": why,
            }
        )
        rows[-1] |= _doubt(rule if state == "active" else "")

    for text in own_lines(console.home):
        why = _fault(text)
        add(text, "own", str(console.home.config_file), None, "invalid" if why else "active", why)
    for text in shared_lines(console):
        add(text, "everywhere", os.path.join(console.home.gate_dir, FILE), None, "active", None)
    if found := list_rules(console.home.gate_dir, current_folder()):
        for group, state in (("rules", "active"), ("broken", "invalid"), ("ignored", "ignored")):
            for one in found[group]:
                add(
                    one["text"],
                    one.get("origin", "work tree"),
                    os.path.join(found["top"], one["file"]),
                    one["line"],
                    state,
                    one.get("why"),
                )
        for path, line in misnamed_files(found["top"]).items():
            add("", "work tree", path, line, "ignored", f"only {RULES_FILE} is read; move the lines there")
    for key in read_keys(console.home.config_file):
        if key.endswith(".rules") or key.startswith("rules."):
            console.warn(
                f"warning: {shown(key[:64])} in config.toml is ignored: rules is a list above the first [table]"
            )
    return rows


def _doubt(line: str) -> Row:
    found = find_unmatched(line)
    return {"warning": found and found.why, "instead": found.instead if found else [], "renamed": _renamed(line)}


def _renamed(line: str) -> str | None:
    """Return today's spelling of a rule's ``hivemesh`` command, if it has an old one."""
    pattern = parse_rule_untrusted(line).pairs.get("command", "") if line and not _fault(line) else ""
    words = pattern.replace("*", " ").split()
    if words[:1] != ["hivemesh"]:
        return None
    today = ["hivemesh", *shown_spelling(words[1:])]
    return None if today == words else " ".join(today)


def _print_doubt(row: Row, console: Console) -> None:
    where = f" (line {row['line']})" if row["line"] else ""
    console.text(shown(f"      ^ may never match{where}: {row['warning']}"), indent=8)
    for number, line in enumerate(row["instead"]):
        console.line(shown(f"        {'and:  ' if number else 'write:'} {line}"))


def warn_unprotected(console: Console) -> None:
    """Say what keeps all rules from holding, or a limit from being checked."""
    home = console.home
    remember_settings(home)
    found = lost_warnings(home)
    with suppress(MeshError):  # Invalid settings are reported as that.
        settings = console.read_settings()
        plugins = plugins_here(home, settings)
        has_node = console.has_node()  # It asks the agents for their trust itself.
        for plugin in plugins:
            program = settings.programs[plugin.agent]
            if problem := check_reach(plugin) if has_node else check_in_force(plugin, console.environ, program):
                found.append(sentence(problem))
        found += [*unhooked_warnings(home, settings.rules_in_force, plugins), *stray_warnings(home, settings.rules)]
        found += _quota_warnings(console, settings.rules_in_force)
    console.flush()
    console.warn_each(found)


def _quota_warnings(console: Console, lines: Sequence[str]) -> list[str]:
    """Name the agents that are under a limit of a quota which the node does not know."""
    rules = (parse_rule_untrusted(line) for line in lines if not _fault(line))
    limited = {rule.pairs.get("agent") for rule in rules if rule.action == "limit" and "quota" in rule.pairs}
    if not limited or not console.has_node():
        return []
    status: Any = console.call("fleet.holds", {"here": True})
    return [
        f"no quota of {agent} is known here, so under the quota limit its calls ask and its tasks wait. "
        "An API key has no quota, so remove the limit if you use one: see hivemesh spend limit --help"
        for agent in status.get("without_quota", ())
        if limited & {None, agent}
    ]


def _fault(line: str) -> str | None:
    try:
        parse_rule_untrusted(line)
    except InvalidRule as error:
        return error.why
    return None


def _masked(rows: list[Row]) -> list[Row]:
    return [row | {"rule": masked(row["rule"])} for row in rows]


def _title(row: Row) -> str:
    return "on all your machines" if row["origin"] == "everywhere" else str(row["file"])


def _print(rows: list[Row], console: Console) -> None:
    for title, group in groupby(_masked(rows), _title):
        console.line(shown(title))
        for row in group:
            console.text(shown(f"{row['number']:>4}  {row['rule']}"), indent=8)
            where = f" (line {row['line']})" if row["line"] else ""
            if remark := f"{row['state']}{where}: {row['why']}" if row["why"] else _ORIGINS.get(row["origin"]):
                console.text(shown(f"      ^ {remark}"), indent=8)
            if row["warning"]:
                _print_doubt(row, console)
            if row["renamed"]:
                effect = "does not allow" if row["rule"].lower().startswith("allow") else "covers"
                console.text(
                    shown(f"      ^ this command is now `{row['renamed']}`, which the rule {effect}"), indent=8
                )
    console.flush()
    invalid = [row for row in rows if row["state"] == "invalid"]
    if invalid and invalid[0]["origin"] == "own":
        console.warn(
            f"the node does not start with an invalid line; correct it, or: hivemesh rule remove {invalid[0]['number']}"
        )
    if invalid and invalid[-1]["origin"] != "own":
        console.warn("until the repository's file is corrected, every call that changes something there asks")


def _list(arguments: argparse.Namespace, console: Console) -> int:
    rows = _rows(console)
    if console.as_json:
        console.json(_masked(rows))
    elif rows:
        _print(rows, console)
    else:
        console.note(
            "no rules; only the danger table decides. Add one: hivemesh rule add 'deny command=\"npm publish\"'"
        )
    if not console.as_json:
        _print_list_reach(rows, console)
    warn_unprotected(console)
    return 0


def _print_list_reach(rows: list[Row], console: Console) -> None:
    """Say where the lines for all machines do not hold, and how a limit of this machine is widened."""
    if (state := read_shared(console.home.gate_dir)).lines or state.ended:
        print_reach(console, ask_machines(console, state.texts), "")
    for row in rows:
        if row["origin"] != "everywhere" and row["state"] == "active":
            rule = parse_rule_untrusted(row["rule"])
            if rule.action == "limit" and not state.ids_of(rule.text):
                console.note(f"rule {row['number']} is set only on this machine; to apply it everywhere:")
                console.note(f"  {widening_command(console, rule.text)}", quotes=True)


def _check(arguments: argparse.Namespace, console: Console) -> int:
    rows = _rows(console)
    problems = [row for row in rows if row["state"] != "active"]
    invalid = sum(row["state"] == "invalid" for row in problems)
    doubted = [row for row in rows if row["warning"]]
    if not invalid:
        compiled_rules(console)
    if console.as_json:
        console.json(
            {
                "ok": not invalid,
                "active": len(rows) - len(problems),
                "problems": _masked(problems),
                "warnings": _masked(doubted),
                "renamed": _masked([row for row in rows if row["renamed"]]),
            }
        )
    else:
        _print([row for row in rows if row["state"] != "active" or row["warning"] or row["renamed"]], console)
        never = f"; {len(doubted)} may never match" if doubted else ""
        console.line(
            f"{counted(len(rows) - len(problems), 'valid rule')}, {invalid} invalid, {len(problems) - invalid} "
            f"ignored{never}"
        )
    warn_unprotected(console)
    return 1 if invalid else 0


def _add(arguments: argparse.Namespace, console: Console) -> int:
    lines: list[str] = arguments.lines
    if lines == ["-"]:
        lines = _read_lines(console)
    elif lines[0].lower() in ACTIONS:
        # One line without quotes around it: the shell has split it, and taken its own quotes.
        lines = [" ".join(re.sub(r"(?<==).+", lambda value: quoted(value[0]), word, count=1) for word in lines)]
    for line in lines:
        for name, value in parse_rule_untrusted(line).pairs.items():
            if "usd" in name:
                typed_usd(value)
            if name == "agent" and value not in NAMES:
                raise Usage(refusal(value, "hook"))
    (_add_everywhere if arguments.everywhere else _add_here)(lines, arguments, console)
    if any(parse_rule_untrusted(line).action in ("deny", "ask", "limit") for line in lines):
        print_coverage(console)
    warn_unprotected(console)
    if not console.has_node() and any(parse_rule_untrusted(line).action == "when" for line in lines):
        console.note("notifications are sent only while the node runs: hivemesh up -d")
    if not console.has_node() and any(parse_rule_untrusted(line).action == "limit" for line in lines):
        console.note("only the node counts; until it runs, calls under a limit ask: hivemesh up -d")
    return 0


def _add_everywhere(lines: list[str], arguments: argparse.Namespace, console: Console) -> None:
    texts, before = list(map(travelling_text, lines)), set(map(parse_rule_untrusted, shared_lines(console)))
    machines = widen(console, texts)
    numbers = {
        parse_rule_untrusted(row["rule"]): row["number"] for row in _rows(console) if row["origin"] == "everywhere"
    }
    for text in texts:
        rule = parse_rule_untrusted(text)
        found = {"number": numbers.get(rule), "rule": text, "added": rule not in before, "applied": True}
        console.show(found | {"machines": machines}, _print_added)
        _warn_unmatched(text, numbers.get(rule, 0), console, is_own=False)
    print_reach(console, machines)


def widen(console: Console, lines: list[str], remove: Sequence[str] = ()) -> Machines:
    """Make lines bind all machines, in place of some that did, and of this machine's own with the same meaning."""
    own, rules = own_lines(console.home), set(map(parse_rule_untrusted, lines))
    machines = change_everywhere(console, lines, remove)
    for line in own:
        if not _fault(line) and parse_rule_untrusted(line) in rules:
            remove_own_rule(line, console)
    return machines


def _print_added(console: Console, found: Any) -> None:
    console.text(shown(f"{'added as' if found['added'] else 'is already'} rule {found['number']}: {found['rule']}"))


def _add_here(lines: list[str], arguments: argparse.Namespace, console: Console) -> None:
    answers = add_rules(lines, console)
    for line in lines:
        try:
            found = next(answers)
        except (NodeError, Refused) as error:
            if error.reason == "agent_caller" and masked(line) != line and arguments.lines != ["-"]:
                error.hint += ", and paste the line: hivemesh rule add -"
            raise
        console.show(found, _print_added)
        _warn_unmatched(line, found["number"], console)
    print_local(console, *lines)


def _warn_unmatched(line: str, number: int, console: Console, *, is_own: bool = True) -> None:
    if unmatched := find_unmatched(line):
        console.flush()
        console.warn(shown(f"warning: rule {number} may never match: {unmatched.why}"))
        for other in unmatched.instead:
            console.warn(shown(f"  instead: {console.advice('hivemesh rule add ')}{shlex.quote(other)}"), quotes=True)
        # By its text, which stays right after another line was removed.
        command, rule = (
            ("hivemesh config remove rules", shlex.quote(line))
            if is_own and masked(line) == line
            else ("hivemesh rule remove", str(number))
        )
        console.warn(shown(f"  to take it out: {console.advice(command)} {rule}"), quotes=True)


def _read_lines(console: Console) -> list[str]:
    if sys.stdin.isatty():
        console.note("type or paste the line, then Enter")
    data = (sys.stdin.buffer.readline if sys.stdin.isatty() else sys.stdin.buffer.read)(LINE_BYTES_MAX + 1)
    if len(data) > LINE_BYTES_MAX:
        raise Usage(f"standard input has more than {LINE_BYTES_MAX} bytes", hint="add the lines in parts")
    text = text_of(data, "standard input")
    lines = [line.strip() for line in text.splitlines() if line.strip()[:1] not in ("", "#")]
    if not lines:
        raise Usage("standard input has no line")
    return lines


def add_rule(line: str, console: Console) -> Any:
    """Add a valid line, with the node up or down; returns the answer of ``rule add``."""
    return next(add_rules([line], console))


def add_rules(lines: list[str], console: Console) -> Iterator[Any]:
    """Add valid lines, many in one write, and yield the answer for each; an error is that of the next line."""
    while lines:
        sizes = accumulate(len(line.encode(errors="replace")) for line in lines[1 : 1 + MORE_MAX])
        first = _add_some(lines[: 1 + sum(size <= LINE_BYTES_MAX for size in sizes)], console)
        more = first.pop("more", ())
        yield first
        yield from (first | one for one in more)
        lines = lines[1 + len(more) :]


def _add_some(lines: list[str], console: Console) -> Any:
    if console.has_node():
        request = {"line": lines[0], "more": lines[1:], "folder": working_folder()}
        return console.call("rule.add", request, on_event=console.show_event)
    action, by = parse_rule_untrusted(lines[0]).action, "person"
    try:
        refuse_agents_here(f"rule add {action}", console.home)
    except Refused:
        if action not in CAUTIOUS:
            raise
        by = "agent"
    with open_change(console, by) as outcome:
        found = add_lines(console.home, lines, working_folder(), by_agent=by == "agent")
    return found | outcome


def remove_own_rule(line: str, console: Console) -> Any:
    """Remove a line of the setting, with the node up or down; returns the answer of ``rule remove``."""
    if console.has_node():
        return console.call("rule.remove", {"line": line, "folder": None}, on_event=console.show_event)
    refuse_agents_here("rule remove", console.home)
    with open_change(console) as outcome:
        remove_from_setting(console.home, "rules", line)
    return outcome


def _remove(arguments: argparse.Namespace, console: Console) -> int:
    home = console.home
    row = next((row for row in _rows(console) if row["number"] == arguments.number), None)
    if row is None:
        raise Usage(f"there is no rule {arguments.number}", hint="list them: hivemesh rule")
    if row["origin"] == "everywhere":
        machines = change_everywhere(console, remove=[row["rule"]])
        found = {"number": row["number"], "rule": row["rule"], "removed": True, "applied": True, "machines": machines}
        console.show_text(found, f"removed: {shown(row['rule'])}")
        print_reach(console, machines, "no longer applies to")
        return 0
    if row["origin"] not in ("own", "remembered"):
        hint = "delete it there and commit; if it is still listed then, remove it again"
        raise Usage(f"rule {arguments.number} is line {row['line']} of {row['file']} ({row['origin']})", hint=hint)
    folder = None if row["origin"] == "own" else current_folder()
    outcome: Any = {"applied": True}
    if folder is None:
        outcome = remove_own_rule(row["rule"], console)
    elif console.has_node():
        outcome = console.call("rule.remove", {"line": row["rule"], "folder": folder}, on_event=console.show_event)
    else:
        refuse_agents_here("rule remove", home)
        end_rule(home.gate_dir, folder, row["rule"])
        write_journal(console, [("rule.removed", masked(row["rule"]))], by="person", repository=folder)
    console.show_text(
        {"number": row["number"], "rule": masked(row["rule"]), "removed": True, **outcome},
        f"removed: {shown(masked(row['rule']))}",
    )
    console.flush()
    console.note("it applied only to this machine")
    return 0


def _init(arguments: argparse.Namespace, console: Console) -> int:
    found = list_rules(console.home.gate_dir, current_folder())
    if found is None:
        raise Usage(
            "the current folder is not in a git repository", hint="your own rules need none: hivemesh rule add LINE"
        )
    path = os.path.join(found["top"], RULES_FILE)
    branch = WorkTree(found["top"]).default_branch()
    branch = re.sub(r"[^\w./-]", "*", branch)  # A quotation mark would end the pattern.
    if created := not os.path.lexists(path):
        try:
            with (
                opened_user_folder(found["top"]) as top,
                inner_place(top, os.fsencode(RULES_FILE), make=True) as (folder, name),
            ):
                handle = os.open(name, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o666, dir_fd=folder)
            with open(handle, "w", encoding="utf-8") as file:
                file.write(TEMPLATE.format(branch=branch))
        except OSError as error:
            raise OurFault(f"{path} cannot be created: {error.strerror}") from None
    if console.as_json:
        console.json({"file": path, "created": created})
    elif created:
        console.text(f"created {shown(path)}")
        console.note(f"it denies force pushes to {branch}; commit it, and it applies in every clone")
    else:
        console.text(f"{shown(path)} exists already and was not changed")
    return 0


def _import(arguments: argparse.Namespace, console: Console) -> int:
    if not console.has_node():
        refuse_agents_here("rule import", console.home, creates=False)
    else:
        console.call("rule.import")
    wanted = OWN_FILES if arguments.file is None else (arguments.file,)
    files = [path for name in wanted if os.path.exists(path := os.path.expanduser(name))]
    if not files:
        raise Usage(
            f"there is no file {' or '.join(wanted)}",
            hint="name a settings file of claudectl: hivemesh rule import FILE",
        )
    parts = [part for file in files for part in _convert(file)]
    rows: list[Row] = []
    # The lines between two questions are added in one write.
    for _, group in groupby(
        parts, lambda part: part if console.may_ask() and (not part.line or part.needs_yes) else None
    ):
        some, own = list(group), set(own_lines(console.home))
        new = [part.line for part in some if part.line and part.line not in own and not part.needs_yes]
        answers = add_rules(new, console)
        rows += [_take_setting(part, console) if part.setting else _take(part, own, answers, console) for part in some]
    if console.as_json:
        console.json({"files": files, "parts": rows})
    else:
        states = [row["state"] for row in rows]
        console.line(", ".join(f"{states.count(state)} {state}" for state in ("added", "present", "off", "skipped")))
        console.flush()
        console.note("they apply only to this machine; for all: hivemesh rule add --everywhere LINE")
        console.note(
            'rules match words, where claudectl matched any text; try a call: hivemesh rule test Bash "COMMAND"'
        )
    return 0


def _convert(file: str) -> list[Part]:
    keys = read_settings(Path(file))
    try:
        parts = convert_untrusted(keys)
        for setting in filter(None, (part.setting for part in parts)):
            parse_setting(*setting)
    except Usage as error:
        raise Usage(f"{file}: {error.message}; nothing was imported", hint=error.hint) from None
    return parts


def _take_setting(part: Part, console: Console) -> Row:
    """Change the setting of one part if it may be changed, and print the outcome; a value that the user has set needs a
    yes too.
    """
    assert part.setting is not None
    (key, text), home, command = part.setting, console.home, None
    value, stated = parse_setting(key, text), read_keys(home.config_file).get(key)
    if stated == value:
        state = "present"
    elif (part.needs_yes or stated is not None) and not (
        console.may_ask() and _asked(console, shown(f"Set {key} to {text}?"))
    ):
        state, command = (
            "off",
            console.advice("hivemesh config set ") + shlex.join([key, *["--"] * text.startswith("-"), text]),
        )
    else:
        state = "added"
        if console.has_node():
            console.call("config.set", {"key": key, "value": text, "how": "set"})
        else:
            refuse_agents_here("rule import", home)
            with open_change(console):
                set_setting(home, key, text)
    if not console.as_json:
        _print_part(console, part, state, text if key == part.origin else f"{key} = {text}", command)
    return {
        "origin": part.origin,
        "state": state,
        "rule": None,
        "note": part.note or None,
        "command": command,
        "setting": key,
        "value": value,
    }


def _take(part: Part, own: set[str], answers: Iterator[Any], console: Console) -> Row:
    """Add the line of one part if it may be added, and print the outcome; ``answers`` adds those that need no yes."""
    line, command = masked(part.line), None
    if not part.line:
        state = "skipped"
    elif part.line in own:
        state = "present"
    elif not part.needs_yes or _accepted(part, console):
        found = add_rule(part.line, console) if part.needs_yes else next(answers)
        state = "added" if found["added"] else "present"
    else:
        state, command = (
            "off",
            console.advice("hivemesh rule add ") + (shlex.quote(line) if line == part.line else "-"),
        )
    if not console.as_json:
        _print_part(console, part, state, line, command)
        if command and line != part.line:
            console.line(f"{'':9}and paste the line, with its URL in place of ***")
        console.flush()
    return {"origin": part.origin, "state": state, "rule": line or None, "note": part.note or None, "command": command}


def _print_part(console: Console, part: Part, state: str, line: str, command: str | None) -> None:
    console.text(shown(f"{state:<8} {part.origin}: {line or part.note}"), indent=11)
    if unmatched := find_unmatched(part.line):
        console.text(shown(f"{'':9}(may never match: {unmatched})"), indent=11)
    if line and part.note:
        console.text(shown(f"{'':9}({part.note})"), indent=11)
    if command:
        console.line(shown(f"{'':9}to switch it on: {command}"))


def _asked(console: Console, question: str) -> bool:
    """Ask a question that ``--yes`` does not answer."""
    console.flush()
    return Console(console.home.data_dir, console.environ).ask(question)


def _accepted(part: Part, console: Console) -> bool:
    """Ask about one line, also with ``--yes``. The question shows the host of a URL, and hides nothing that a shell
    would run.
    """
    if not console.may_ask():
        return False
    line = with_only_hosts(part.line)
    console.warn(shown(f"{part.origin}: {line}"), quotes=True)
    return _asked(console, "Switch this line on?")


def with_only_hosts(line: str) -> str:
    """Hide all of a rule's URLs but their hosts, which the user needs to judge the rule."""
    rest = r"\S*" if parse_rule_untrusted(line).pairs.get("then", "").startswith("webhook:") else r"[\w./~%=?+:@,-]*"
    return re.sub(rf"(?i)(https?://|\b(?=ntfy\.))(?:[\w.:%~-]*@)?([\w.:\[\]-]*)[/?]{rest}", r"\1\2/***", line)
