"""The rows for claudectl's set-up, pairing, reports, filters and standing options."""

from __future__ import annotations

import os
from collections.abc import Mapping

from mesh.base.errors import Usage
from mesh.base.quantities import parse_duration_s
from node.base import replies
from node.base.config.gate_rules import InvalidRule, format_rule, parse_rule_untrusted
from node.cli.compat.row import HELP_FLAGS, Finish, Option, Row, with_node
from node.cli.console import Console, shown
from node.cli.shared.node.api_token import hide_token
from node.hooks.gate.rules.claudectl_import import convert_untrusted, status_of, webhook_lines

_KILL = "--kill-on-budget"
_FOCUSES = {
    "overbudget": "over-budget",
    "highcontext": "high-context",
    "unknowntelemetry": "unknown",
    "conflicts": "conflict",
}


def _status(value: str) -> list[str]:
    return ["--all"] if value.lower() == "all" else ["--state", status_of(value)]


def _format(value: str) -> list[str]:
    """Rename the fields; the start of a session's id stands for the process id, which means nothing on
    another machine.
    """
    return [
        "--format="
        + value.replace("{cost}", "{cost_usd:.2f}")
        .replace("{context}", "{context_pct}")
        .replace("{pid}", "{session:.8}")
    ]


def _webhook(rest: list[str], values: dict[str, str], console: Console) -> list[str]:
    if not rest:
        raise Usage("--webhook needs a URL")
    return [*webhook_lines(rest[0], values["--webhook-on"].split(",") if "--webhook-on" in values else []), *rest[1:]]


def _focus(value: str) -> list[str]:
    return [] if value.lower() == "all" else ["--focus", _FOCUSES.get(value.lower().replace("-", ""), value.lower())]


def budget_line(words: list[str], kills: bool) -> str:
    """Write the rule for the amount at the start of some words; without ``--kill-on-budget`` claudectl only warns, and
    the rule asks.

    Raises:
        Usage: There is no amount.
    """
    try:
        return str(
            parse_rule_untrusted(
                format_rule(
                    "limit",
                    {"usd": "".join(words[:1]).removeprefix("$"), "per": "session", "then": "end" if kills else "ask"},
                )
            )
        )
    except InvalidRule:
        raise Usage(
            "--budget needs an amount of dollars above 0", hint="hivemesh claudectl --budget 5 --kill-on-budget"
        ) from None


def _budget(rest: list[str], values: dict[str, str], console: Console) -> list[str]:
    words = [word for word in rest if word != _KILL]
    return words if HELP_FLAGS.intersection(words) else [budget_line(words, _KILL in rest), *words[1:]]


def _accept(rest: list[str], values: dict[str, str], console: Console) -> list[str]:
    """Leave out the other machine's name, since the code leads to it."""
    return rest[:1] if len(rest) == 2 and not rest[1].startswith("-") else rest


def _clean(rest: list[str], values: dict[str, str], console: Console) -> list[str]:
    """Refuse, and name the setting by which Claude Code does the same."""
    days = -(-parse_duration_s(values.get("--older-than", "7d")) // 86_400)
    raise Usage(
        "transcripts are Claude Code's files, which it needs to resume a session and deletes by itself after 30 days",
        hint=f'to have them deleted sooner, write into ~/.claude/settings.json: "cleanupPeriodDays": {days}',
    )


def _model_url(rest: list[str], values: dict[str, str], console: Console) -> list[str]:
    if not HELP_FLAGS.isdisjoint(rest):
        return rest
    (part,) = convert_untrusted({"brain.endpoint": rest[0] if rest else ""})
    if part.setting is None:
        raise Usage(
            f"the model's URL cannot be used: {part.note}",
            hint="for example: --url http://localhost:11434/api/generate",
        )
    return [part.setting[1], *rest[1:]]


def _init(rest: list[str], values: dict[str, str], console: Console) -> list[str]:
    if values.get("--scope", values.get("-s", "user")) != "user":
        raise Usage(
            "hooks are installed for the user, because limits and claims need all of your sessions",
            hint=(
                "leave out --scope; to get advice in one project only: "
                "hivemesh rule mode off, then hivemesh rule mode advise --project P"
            ),
        )
    if "--bus-cwd" in values:
        try:
            os.chdir(os.path.expanduser(values["--bus-cwd"]))
        except OSError as error:
            raise Usage(f"--bus-cwd {values['--bus-cwd']}: {error.strerror}") from None
    return with_node(rest, values, console) if "--role" in rest else rest


def _serve(rest: list[str], values: dict[str, str], console: Console) -> list[str]:
    """Leave a running node as it is, or stop it after a yes if it is to serve otherwise."""
    rest = hide_token(rest, values, console)
    if not HELP_FLAGS.isdisjoint(rest) or not console.has_node():
        return rest
    if not rest:
        console.text("the node runs already, and your other machines can reach it; to list them: hivemesh machine list")
        console.flush()
        raise SystemExit(0)
    if not console.ask("The node runs already. Restart it here with these options? Tasks and terminals go on."):
        raise SystemExit(1)
    from node.cli.shared.node.daemonize import stop_node

    console.note("runs: hivemesh down")
    stop_node(console.home)
    return rest


def _history(rest: list[str], values: dict[str, str], console: Console) -> list[str]:
    if values:
        console.warn(
            "warning: --since has no effect; ended sessions are listed for the hours of the setting sessions.listed_h"
        )
    return rest


def _last_day(rest: list[str], values: dict[str, str], console: Console) -> list[str]:
    return rest if "--since" in rest else ["--since", "24h", *rest]


def _autopsy(rest: list[str], values: dict[str, str], console: Console) -> list[str]:
    """Name the session of an id or a transcript, else the one that was active last."""
    if "--session" in values or not HELP_FLAGS.isdisjoint(rest):
        return [os.path.basename(values.get("--session", "")).removesuffix(".jsonl"), *rest]
    with_node(rest, values, console)
    if not (rows := [row for row in console.call(replies.FLEET, {"all": True}) if row["session"]]):
        raise Usage("there is no session to show", hint="name an older one: hivemesh session show ID")
    return [shown(max(rows, key=lambda row: row["last_active"] or "")["session"]), *rest]


def _words(*words: str) -> Finish:
    """Make the function that gives a line which the entry point answers by itself."""
    return lambda rest, values, console: [*words, *rest]


FLEET: Mapping[str, Option] = {
    "-l": "",
    "--list": "",
    "-w": "--watch",
    "--filter-status": _status,
    "--focus": _focus,
    "--format": _format,
}
_SCOPE: Mapping[str, Option] = {"--scope": None, "-s": None}
_INIT: Mapping[str, Option] = {
    "--non-interactive": "--yes",
    "--budget": "--weekly-usd {}",
    "--skip-budget": "--weekly-usd 0",
    "--plugin-only": "--hooks --yes",
    "--install-plugin": "--hooks",
    "--skip-plugin": "--no-hooks",
    "--bus-role": "--role {}",
    "--bus-cwd": None,
    **dict.fromkeys(("--skip-brain", "--skip-bus", "--skip-skills"), ""),
}
CLAUDECTL_MORE: Mapping[str, Row] = {
    "init --reset": Row("", needless="there is nothing to reset; to set up again: hivemesh init"),
    "init": Row("init", _INIT, _init),
    "--init": Row("init", {**_SCOPE, "--dry-run": "--check"}, _init),
    "--uninstall": Row("init --remove", _SCOPE, _init),
    "completions": Row("self completion"),
    "man": Row("", finish=_words("help", "commands")),
    **dict.fromkeys(("--version", "-V"), Row("", finish=_words("--version"))),
    "relay serve": Row(
        "up", {"--port": "--listen :{}", "--http-port": "--api 127.0.0.1:{}", "--auth-token": None}, _serve
    ),
    "query index": Row("share index build"),
    "relay pair": Row("invite --code"),
    "relay accept": Row("join", finish=_accept),
    "relay disconnect": Row(
        "",
        needless=(
            "members stay linked while their nodes run; to stop this one: hivemesh down; "
            "to remove the other permanently: hivemesh machine remove MACHINE"
        ),
    ),
    "--record": Row("fleet tui --keys claudectl --record", {"--duration": "--duration {}s"}, with_node),
    "--summary": Row("fleet report", finish=_last_day),
    "--stats": Row("spend", finish=_last_day),
    "--history": Row("fleet --state ended", {"--since": None}, _history),
    "--autopsy": Row("session show", {"--session": None}, _autopsy),
    "--clean": Row("", {"--older-than": None, "--finished": "", "--dry-run": ""}, _clean),
    "--config-template": Row("config list"),
    "--config-validate": Row("rule check"),
    "--config-init": Row("rule init"),
    "--url": Row("config set brain.url", finish=_model_url),
    "--brain-model": Row("config set brain.model"),
}
CLAUDECTL_STANDING: Mapping[str, Row] = {
    "--budget": Row("rule add", {_KILL: _KILL}, _budget),
    "--webhook": Row("rule add", {"--webhook-on": None}, _webhook),
    "--notify": Row("rule add 'when status=needs_you then=notify'"),
}
