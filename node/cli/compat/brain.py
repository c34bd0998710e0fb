"""The rows for claudectl's brain, and the lines that give it a model and its first answers."""

from __future__ import annotations

from collections.abc import Mapping

from mesh.base.errors import Usage
from node.cli.compat.row import HELP_FLAGS, Finish, NewLine, Option, Row, ignoring, with_node
from node.cli.console import Console, shown

_BRAIN: Mapping[str, Option] = {"--brain": ""}
_MODE_FLAGS = {"--auto-run": "auto", "--brain": "advise"}
_INTERRUPTS = "'when context_pct=80 then=compact' 'when health=loop for=3m then=stop'"
_MODES = {"": "show", "status": "show", "on": "advise", "off": "off", "auto": "auto"}
_EXPORTS = {"": "--export md", "md": "--export md", "markdown": "--export md", "json": "--export json"}
_VIEWS = {
    ("impact", "", "scorecard", "card", "summary", "baseline", "rules"): "rule stats impact",
    ("learning-curve", "learning", "curve", "evolution", "evo", "novel-rate", "novel"): "rule stats learning",
    ("accuracy", "acc", "false-approve", "fa", "false-deny", "fd"): "rule stats accuracy",
    ("distribution", "dist"): "rule stats accuracy --by tool --by severity --by project",
    ("tier", "tiers", "risk"): "rule stats accuracy --by severity",
    ("calibration", "cal"): "rule stats accuracy --by confidence",
    ("cache", "cache-hits"): "rule stats accuracy --by source",
    ("latency", "lat", "time-to-correct", "ttc"): "rule stats times",
    ("incidents", "postmortem", "counterfactual", "cf"): "rule log --corrected",
    ("help",): "rule stats --help",
}
STARTER = ("rule", "suggest", "--starter")
_LITE = ("off", "conservative", "balanced", "aggressive")
_EDITS = [f'allow tool={tool} path="**/*" plain=yes' for tool in ("Edit", "Write")]


def model_lines(console: Console, *, answers: bool) -> tuple[list[NewLine], list[NewLine]]:
    """Offer a model if none is set, since claudectl takes ollama's unasked, and its drill if it is to answer; returns
    the lines of each.
    """
    from node.base.config.model_endpoint import Endpoint, api_base
    from node.cli.commands.init.choose_model import choose_model
    from node.learning.model.state import read_state

    settings, state, lines = console.read_settings(), read_state(console.home.gate_dir), []
    if settings.brain_url:
        model = Endpoint(api_base(settings.brain_url), settings.brain_model, settings.brain_key_file)
    elif console.asks_person() and (chosen := choose_model(console)):
        model = chosen
        changes = {"brain.key_file": ""} if settings.brain_key_file else {}  # It is another server's key.
        lines = [
            NewLine(["config", "set", key, *["--"] * value.startswith("-"), value])
            for key, value in (changes | {"brain.model": model.model, "brain.url": model.url}).items()
        ]
    else:
        console.note(
            "no model is set, so the gate learns only from your answers; "
            "for ollama add --url http://localhost:11434 --brain-model NAME"
        )
        return [], []
    if answers and not (state.accepted and state.has_passed(model)):
        if (
            console.may_ask()
            and not console.yes
            and console.ask("The model may answer only after a drill of 40 calls. Run it now?", default=True)
        ):
            return lines, [NewLine(["rule", "drill"])]
        console.note("the model only advises; to let it answer: hivemesh rule drill")
    return lines, []


def has_starter(console: Console) -> bool:
    """Return whether the gate's lines for reads, searches and test runs are accepted."""
    from node.learning.gate.accepted_lines import Lines

    return any(not line.key for line in Lines(console.home.gate_dir).state.lines)


def removals(console: Console, unwanted: list[str]) -> list[NewLine]:
    """Write the lines that remove some of the user's rules, the last first so that the numbers hold."""
    from node.inbox.notices.rule_handlers import own_lines

    return [
        NewLine(["rule", "remove", str(number)])
        for number, line in enumerate(own_lines(console.home), 1)
        if line in unwanted
    ][::-1]


def lite_lines(level: str, console: Console) -> list[NewLine]:
    """Write the lines for a level of ``--brain-lite``; each level also undoes what a higher one did.

    Raises:
        Usage: It is no level.
    """
    if level in ("", "status"):
        return [NewLine(["config", "get", "danger"]), NewLine(["rule", "list", "--accepted"])]
    if level not in _LITE:
        raise Usage(f"--brain-lite takes status, {', '.join(_LITE)}")
    lines = [NewLine(["rule", "add", *_EDITS])] if level == "aggressive" else removals(console, _EDITS)
    if (level in _LITE[2:]) != has_starter(console):
        lines.append(NewLine(STARTER if level in _LITE[2:] else ["rule", "remove", "--accepted", "starter"]))
    return [*lines, NewLine(["config", "set", "danger", "ask" if level == "off" else "deny"])]


def _word(option: str, forms: Mapping[str, str]) -> Finish:
    """Make the function that translates an option's optional value."""

    def finish(rest: list[str], values: dict[str, str], console: Console) -> list[str]:
        has_value = bool(rest) and not rest[0].startswith("-")
        if (form := forms.get(rest[0].lower() if has_value else "")) is None:
            raise Usage(f"{option} has a counterpart only for {', '.join(filter(None, forms))}")
        return [*form.split(), *rest[has_value:]]

    return finish


def _query(rest: list[str], values: dict[str, str], console: Console) -> list[str]:
    if "--tool" not in values:
        raise Usage("--brain-query needs --tool", hint='hivemesh rule test Bash "COMMAND"')
    if "--project" in values:
        console.warn("warning: --project has no effect; the project is that of the current folder")
    return [*rest, "--", values["--tool"], values.get("--tool-input", "")]


def _with_mode(rest: list[str], values: dict[str, str], console: Console) -> list[str]:
    """Start the node if none runs, and set the gate's mode that the flags name."""
    if HELP_FLAGS.intersection(rest):
        return ["--help"]
    with_node(rest, values, console)
    if mode := next((mode for flag, mode in _MODE_FLAGS.items() if flag in rest), None):
        console.note(f"runs: hivemesh rule mode {mode}")
        console.call("rule.mode", {"mode": mode})
    console.note(f"sessions are compacted and stopped only by your lines: hivemesh rule add {_INTERRUPTS}", quotes=True)
    return [word for word in rest if word not in _MODE_FLAGS]


def _canonical(rest: list[str], values: dict[str, str], console: Console) -> list[str]:
    """Add the answer that the decision has: the person's, else the gate's."""
    from node.base.journal.store import find_decisions
    from node.learning.review.decisions import folded, gate_answer

    if not HELP_FLAGS.isdisjoint(rest):
        return rest
    if len(rest) != 1 or not rest[0]:
        raise Usage("--brain-mark-canonical needs the id of one decision", hint="list them: hivemesh rule log")
    with_node(rest, values, console)
    console.call("rule.review")  # Refuses agents.
    found = [folded(*rows) for rows in find_decisions(console.home.journal_db, shown(rest[0]).lower())]
    if len(found) != 1:
        raise Usage(
            f"{'several decisions have' if found else 'no decision has'} an id that starts like this",
            hint="list them: hivemesh rule log",
        )
    if (answer := found[0]["person"] or gate_answer(found[0])) is None:
        raise Usage(
            "this decision has no answer yet", hint=f"give it: hivemesh rule review {shown(rest[0])} allow|deny"
        )
    return [rest[0], answer]


def _garden(rest: list[str], values: dict[str, str], console: Console) -> list[str]:
    rest = ignoring({"--project": "the project is that of the current folder"})(rest, values, console)
    return [word for word in rest if word != "--apply"] if "--apply" in rest else ["--dry-run", *rest]


_FILTERS = {name: f"{name} {{}}" for name in ("--project", "--since", "--session", "--pid", "--by")} | {
    flag: flag for flag in HELP_FLAGS
}
_OUTCOMES = Row("", needless="the hooks of hivemesh init record each call and its outcome by themselves")
CLAUDECTL_BRAIN: Mapping[str, Row] = {
    "--brain-eval": Row("rule drill", _BRAIN),
    "--brain-prompts": Row("rule drill --instructions", _BRAIN),
    "--brain-outcomes": Row("rule log", _BRAIN),
    "--brain-baseline": Row(
        "lesson list --category permission", {"--top": "--limit {}", "--tool": "--search {}(", **_BRAIN}
    ),
    "--brain-briefing": Row("lesson list --prompt", _BRAIN),
    "--brain-garden": Row(
        "lesson export --claude --as md", {"--apply": "--apply", "--project": None, **_BRAIN}, _garden
    ),
    "--brain-mark-canonical": Row("rule review", _BRAIN, _canonical),
    "--brain-lite": Row("config set danger"),
    **dict.fromkeys(("ingest", "--record-outcome", "--reap-outcomes"), _OUTCOMES),
    "--brain-query": Row(
        "rule test --json", {"--tool": None, "--tool-input": None, "--project": None, **_BRAIN}, _query
    ),
    "--headless": Row("self events --follow", {flag: flag for flag in _MODE_FLAGS}, _with_mode),
    "--brain-review": Row("rule review", _BRAIN, _word("--brain-review", dict.fromkeys(("", "list", "queue"), ""))),
    "--brain-export": Row("rule log", _BRAIN, _word("--brain-export", _EXPORTS)),
    "--brain-stats": Row(
        "",
        {**_FILTERS, **_BRAIN},
        _word("--brain-stats", {name: new for names, new in _VIEWS.items() for name in names}),
    ),
    **{f"--insights {word}": Row(f"config set gate.insights {word}", _BRAIN) for word in ("on", "off")},
    "--insights status": Row("config get gate.insights", _BRAIN),
    "--insights": Row("rule suggest", _BRAIN),
    "--mode": Row("rule mode", {"--project": "--project {}", **_BRAIN}, _word("--mode", _MODES)),
    "--auto-run": Row("rule mode auto", _BRAIN),
    "--brain": Row("rule mode advise"),
}
"""``--brain-lite`` has its row for the help; its lines are those of :func:`lite_lines`."""
