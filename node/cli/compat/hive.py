"""The rows for claudectl's hive."""

from __future__ import annotations

from collections.abc import Mapping

from mesh.base.errors import Usage
from node.cli.compat.row import HELP_FLAGS, Option, Row, ignoring
from node.cli.console import Console

_CLASSES = {
    "best_practice": "best_practice",
    "technique": "technique",
    "workflow": "workflow_pattern",
    "workflow_pattern": "workflow_pattern",
    "personal": "personal",
}
_STATES = {"live": "accepted", "canary": "trial", "staged": "trial", "draft": "suggested"}
_SCORED = dict.fromkeys(("--min-confidence", "--min-decided"), "lessons are listed by their score, strongest first")
_AGED = dict.fromkeys(
    ("--min-injected", "--max-decided"), "a lesson is stale when nobody has observed it for a long time"
)
_CHOICE: Mapping[str, Option] = {
    "--scope": lambda value: ["--scope", "global" if value == "universal" else value],
    "--category": lambda value: ["--class", _CLASSES[value]] if value in _CLASSES else ["--category", value],
    "--state": lambda value: ["--state", _STATES.get(value, value)],
    "--peer": "--from {}",
    "--include-artifacts": "",
    **dict.fromkeys(_SCORED),
}


def _by_person(rest: list[str], values: dict[str, str], console: Console) -> list[str]:
    if "--from" in rest:
        console.note("a lesson is a person's, not a machine's; to list the people: hivemesh lesson share trust")
    return ignoring(_SCORED)(rest, values, console)


def _all_is_global(rest: list[str], values: dict[str, str], console: Console) -> list[str]:
    if "--global" in rest:
        console.note("this covers the global lessons; for those of a project: --project NAME")
    return rest


def _trust(rest: list[str], values: dict[str, str], console: Console) -> list[str]:
    if "--unfreeze" in values:
        return [values["--unfreeze"], "normal", *rest]
    try:
        level = float(rest[1])
    except (IndexError, ValueError):
        return rest
    return [rest[0], "high" if level >= 0.8 else "normal" if level >= 0.2 else "none", *rest[2:]]


def _experts(rest: list[str], values: dict[str, str], console: Console) -> list[str]:
    console.note("all people are listed, with one weight for every category")
    return [word for word in rest if word in HELP_FLAGS]


def _cluster(rest: list[str], values: dict[str, str], console: Console) -> list[str]:
    """Search for the tool and command of a key such as ``Bash:cargo test``."""
    return [f"--search={rest[0].replace(':', ' ', 1)}", *rest[1:]] if rest and not rest[0].startswith("-") else rest


def _consent(rest: list[str], values: dict[str, str], console: Console) -> list[str]:
    if values.keys() & {"--expires-in", "--min-tier"}:
        raise Usage(
            "a lesson is shared with people by name, until you take it back",
            hint="hivemesh lesson share add LESSON --with PERSON; later: hivemesh lesson share remove LESSON",
        )
    if rest.count("--with") + rest.count("--from") + rest.count("--clear") != 1 and HELP_FLAGS.isdisjoint(rest):
        raise Usage(
            "hive consent takes one --allow-peer, --exclude-peer or --clear at a time",
            hint="to see who gets what: hivemesh lesson share list",
        )
    return ["lesson", "share", "remove" if "--from" in rest else "add", *(word for word in rest if word != "--clear")]


def _accept_mode(rest: list[str], values: dict[str, str], console: Console) -> list[str]:
    if rest not in ([], ["manual"]):
        raise Usage(
            "a skill can run commands, so none is installed until you confirm",
            hint="to see what is offered: hivemesh lesson skills",
        )
    console.text("manual")
    console.flush()
    raise SystemExit(0)


def _import(rest: list[str], values: dict[str, str], console: Console) -> list[str]:
    """Choose the command by the file: claudectl exports a list, and HiveMesh does not."""
    from node.base.system.files import read_plain

    # Also UTF-16.
    is_old = bool(rest) and (read_plain(rest[0], 4096, follow=True) or b"").lstrip(
        b"\xef\xbb\xbf\xff\xfe\0 \t\r\n"
    ).startswith(b"[")
    return ["self", "import", "claudectl", *rest] if is_old else ["lesson", "import", *rest]


_HELP = {flag: flag for flag in HELP_FLAGS}
_OFFERED = {
    "--type": "skills and commands are listed together, and hooks are never offered",
    "--content-type": "skills and commands are listed together",
}
CLAUDECTL_HIVE: Mapping[str, Row] = {
    **{f"hive {word}": Row(f"lesson {word}") for word in ("status", "distill", "export")},
    "hive curriculum": Row("lesson list --prompt"),
    "hive forget": Row("lesson remove"),
    **{f"hive {word}": Row(f"config set hive.lessons {word}") for word in ("on", "off")},
    **dict.fromkeys(("hive knowledge", "hive explore", "hive effectiveness"), Row("lesson list", _CHOICE, _by_person)),
    "hive archive": Row(
        "lesson list --all",
        {"--prune": None},
        ignoring({"--prune": "the archive has a limit; to delete a lesson: hivemesh lesson remove LESSON"}),
    ),
    "hive dead-weight": Row("lesson list --all --state stale", dict.fromkeys(_AGED), ignoring(_AGED)),
    **dict.fromkeys(
        ("hive clusters", "hive resolutions"),
        Row("lesson list --state contested", {"--problem": lambda value: [f"--search={value.replace(':', ' ', 1)}"]}),
    ),
    "hive cluster": Row("lesson list", finish=_cluster),
    **dict.fromkeys(("hive preview", "hive welcome", "hive convergence"), Row("lesson share list")),
    "hive expose": Row("lesson share add", {"--all": "--global"}, _all_is_global),
    "hive hide": Row("lesson share remove", {"--all": "--global"}, _all_is_global),
    "hive consent": Row(
        "",
        {
            "--allow-peer": "--with {}",
            "--exclude-peer": "--from {}",
            "--clear": "--clear",
            "--expires-in": None,
            "--min-tier": None,
            **_HELP,
        },
        _consent,
    ),
    "hive import": Row("", {"--dry-run": "--dry-run", **_HELP}, _import),
    **dict.fromkeys(
        ("hive trust", "hive peers", "hive review"), Row("lesson share trust", {"--unfreeze": None}, _trust)
    ),
    "hive experts": Row("lesson share trust", {"--limit": None}, _experts),
    **dict.fromkeys(
        ("hive shared", "hive pending"),
        Row("lesson skills list", {"--show-ignored": "", **dict.fromkeys(_OFFERED)}, ignoring(_OFFERED)),
    ),
    **dict.fromkeys(("hive install", "hive accept"), Row("lesson skills install")),
    "hive accept-mode": Row("", finish=_accept_mode),
    "hive share": Row(
        "",
        instead=(
            "the skills and commands in ~/.claude are offered to your machines without this step; "
            "hooks never are, because they run unasked",
            "keep it in ~/.claude/skills or ~/.claude/commands, and type there: hivemesh lesson skills",
        ),
    ),
}
