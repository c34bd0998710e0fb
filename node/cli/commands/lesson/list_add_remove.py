"""``lesson list|add|accept|reject|remove|status|distill``."""

from __future__ import annotations

import argparse
from collections.abc import Callable
from typing import Any

from mesh.base.errors import MeshError, Usage
from mesh.base.names import project_from
from node.base import replies
from node.base.projects.work_tree import TreeFinder, working_folder
from node.cli.console import Console, counted, shown
from node.cli.lists import Listing
from node.cli.table import Column, print_fields, print_table
from node.cli.unheard import role_note
from node.inbox.items.ticks import takes_ticks
from node.learning.lessons.wording import RULE, is_mere_count, is_unused, listed_as, use_of

HEADS = (
    Column("LESSON"),
    Column("STATE", 3),
    Column("VERDICT", 1),
    Column("YES/NO", 4),
    Column("SCORE", 6),
    Column("SEEN BY", 5),
    Column("SCOPE", 2),
    Column("PATTERN", 0, 24),
)
STATES = ("mine", "accepted", "suggested", "trial", "contested", "muted", "stale")
_WAITING = ("suggested", "trial")
LESSONS = Listing(
    "lessons",
    (*STATES, "retired", "archived"),
    lambda row: (_summary(row), row["text"]),
    states_of=lambda row: _states_of(row),
    without=("machine",),
    by_node=("project",),
    hidden="archived and rejected ones and mere counts",
)
SLOW_S = 600.0
"""Longest wait for the node while it reads transcripts or rewrites its files."""


def add_to(inner: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    """Declare the subcommands of this module."""
    inner.add_parser("status").set_defaults(act=_status)
    _list_arguments(inner.add_parser("list"))
    learn = inner.add_parser("add")
    learn.add_argument("text", nargs="?", metavar="TEXT", help="the lesson in words, or a remark on a verdict")
    verdicts = learn.add_mutually_exclusive_group()
    for verdict in ("approve", "deny"):
        verdicts.add_argument(
            f"--{verdict}", nargs=2, metavar=("TOOL", "SUBJECT"), help=f"{verdict} such calls; SUBJECT may contain *"
        )
    scopes = learn.add_mutually_exclusive_group()
    scopes.add_argument("--project", metavar="PROJECT", help="only for this project (default: the one that you are in)")
    scopes.add_argument("--all-projects", action="store_true", help="for all projects")
    scopes.add_argument("--language", metavar="NAME", help="only for projects in this language")
    learn.add_argument("--files", nargs="+", action="extend", metavar="PATH", help="files or folders that it is about")
    learn.add_argument(
        "--class",
        metavar="CLASS",
        help="best_practice (default), technique, workflow_pattern, or personal, which stays here",
    )
    learn.set_defaults(act=_add)
    accept = _id_arguments(inner.add_parser("accept"), _accept)
    accept.add_argument("--undo", action="store_true", help="withdraw the acceptance")
    _id_arguments(inner.add_parser("reject"), _withdraw).set_defaults(undo=False)
    forget = inner.add_parser("remove")
    forget.add_argument("lessons", nargs="*", metavar="LESSON", help="id of a lesson, or the start of the id")
    forget.add_argument("--reset", action="store_true", help="let new decisions teach all forgotten lessons again")
    forget.set_defaults(act=_remove)
    inner.add_parser("distill").set_defaults(act=_distill)


def declare_counts(parser: argparse.ArgumentParser) -> None:
    """Declare ``lesson status --counts``."""
    parser.set_defaults(act=_counts)


def _list_arguments(parser: argparse.ArgumentParser) -> None:
    LESSONS.add_options(parser)
    parser.add_argument("--category", metavar="NAME", help="only permission, failure, lesson, accuracy or artifact")
    parser.add_argument("--scope", metavar="SCOPE", help="only global, language:NAME or project:NAME")
    parser.add_argument(
        "--class", dest="class_", metavar="CLASS", help="only best_practice, technique, workflow_pattern or personal"
    )
    parser.add_argument("--from", dest="person", metavar="PERSON", help="only those that this person has seen")
    parser.set_defaults(act=_list)


def _id_arguments(
    parser: argparse.ArgumentParser, act: Callable[[argparse.Namespace, Console], int]
) -> argparse.ArgumentParser:
    parser.add_argument("lessons", nargs="+", metavar="LESSON", help="id of a lesson, or the start of the id")
    parser.set_defaults(act=act)
    return parser


def state_of(row: Any) -> str:
    """Name a lesson's state for a person, to whom it does not matter on which machine it was accepted."""
    names = {"archived": "archived", "retired": "retired", "in_use": "accepted"}
    state = "not in use" if is_unused(row) else str(row["state"])
    return next((name for field, name in names.items() if row.get(field)), state)


def needs_review(row: Any) -> bool:
    """Tell whether a lesson waits for the person to accept or reject it."""
    return state_of(row) in _WAITING


def _states_of(row: Any) -> tuple[str, ...]:
    """Name the states by which ``--state`` finds a lesson: the printed one, and that of its JSON if it still holds."""
    return (state_of(row),) if row.get("in_use") and row["state"] in _WAITING else (state_of(row), row["state"])


def _summary(row: Any) -> str:
    if row["category"] == "lesson" or (row.get("text") and "#" in row["pattern"] and row["category"] == "failure"):
        return str(row["text"])
    return str(row["pattern"]) if row["tool"] == "Note" else f"{row['tool']}({row['pattern']})"


def _verdict(row: Any) -> str:
    return str(row["category"] if row["stance"] == "note" else row["stance"])


def _print_lessons(console: Console, found: Any, empty: str = "") -> None:
    rows = [
        (
            str(row["lesson"])[:12],
            state_of(row),
            _verdict(row),
            f"{row['positive']}/{row['negative']}",
            None if row["score"] is None else f"{row['score']:.2f}",
            row["owners"],
            row["scope"],
            _summary(row),
        )
        for row in found
    ]
    print_table(console, HEADS, rows, empty=empty)


def _list(arguments: argparse.Namespace, console: Console) -> int:
    args = {name: value for name in ("category", "project", "all") if (value := getattr(arguments, name))}
    args |= {"all": True} if arguments.state == "archived" else {}
    wanted = {"scope": arguments.scope, "class": arguments.class_}

    def fetch() -> tuple[Any, list[str]]:
        found: Any = console.call("hive.lessons", args)
        rows = [row for row in found if all(value in (None, row.get(name)) for name, value in wanted.items())]
        return [row for row in rows if arguments.person in (None, *row["owners"])], []

    empty = (
        "no such lessons"
        if arguments.category or arguments.person or any(wanted.values())
        else 'no lessons yet; they come from your corrections and repeated failures, or: hivemesh lesson add "TEXT"'
    )
    is_brief = not (arguments.category or arguments.all or arguments.state)

    def draw(_: Console, found: Any) -> None:
        kept = [row for row in found if arguments.all or arguments.state or not _is_rejected(row)]
        if kept or not found:
            _print_list(console, kept, empty, is_brief)
        if hidden := len(found) - len(kept):
            console.flush()
            console.note(f"left out: {counted(hidden, 'rejected or replaced lesson')}; see --all")

    return LESSONS.show(console, arguments, fetch, draw)


def _is_rejected(row: Any) -> bool:
    """Tell whether the user rejected an own lesson in words, which the user's other machines see as contested."""
    return bool(row.get("mine")) and row["category"] == "lesson" and state_of(row) in ("muted", "contested")


def _is_count(row: Any) -> bool:
    """Tell whether a row only counts calls: single ones, or answers that suggest no rule."""
    return is_mere_count(row) or (row["category"] == "permission" and listed_as(row) is None)


def _print_list(console: Console, found: Any, empty: str, is_brief: bool) -> None:
    """Print the lessons in words with their whole texts, and then the others as a table.

    The brief list has the rules that answers suggest apart from the lessons, as the screens have.
    """
    listed = [row for row in found if not (is_brief and _is_count(row))]
    rules = [row for row in listed if is_brief and listed_as(row) == RULE]
    worded = [row for row in listed if row["category"] == "lesson" and row["text"]]
    for row in sorted(worded, key=lambda row: (not row.get("in_use"), row["state"] not in _WAITING)):
        head = (row["lesson"], state_of(row), row["scope"], ", ".join(row["owners"]), use_of(row))
        console.text(shown("  ".join(filter(None, head))))
        console.text(shown(f"  > {row['text']}"), indent=4)
    others = [row for row in listed if (row["category"] != "lesson" or not row["text"]) and row not in rules]
    if others or not found:
        if worded:
            console.text("")
        _print_lessons(console, others, "" if found else role_note(console, "lessons") or empty)
    if rules:
        if worded or others:
            console.text("")
        console.text("rules for calls:")
        _print_lessons(console, rules)
    if hidden := len(found) - len(listed):
        console.flush()
        console.note(f"left out: {counted(hidden, 'count')} of answers, failures and the like; see --all")
    if any(needs_review(row) for row in listed):
        console.flush()
        console.note("to use a suggested one: hivemesh lesson accept LESSON")
    if any(is_unused(row) for row in listed):
        console.flush()
        console.note("to use one that is not in use here: hivemesh lesson accept LESSON")
        console.note("to use all that you add on a machine: hivemesh machine trust MACHINE --sessions yes")


def _status(arguments: argparse.Namespace, console: Console) -> int:
    found: Any = console.call("lesson.status")
    fields = {
        name: value
        for name, value in found.items()
        if value
        or name
        not in (
            "reading",
            "people",
            "rejected",
            "sessions_without_model",
            "messages_read",
            "sessions_not_read",
            "messages_not_read",
        )
    }
    if reading := fields.get("reading"):
        fields["reading"] = f"{reading['read']} of {reading['total']} transcripts"
    return console.show(found, lambda *_: print_fields(console, fields))


def _counts(arguments: argparse.Namespace, console: Console) -> int:
    found: Any = console.call("lesson.status.counts")
    groups = {name: counts for name, counts in found.items() if isinstance(counts, dict)}
    fields = found | {
        name: ", ".join(f"{count} {word}" for word, count in counts.items() if count) for name, counts in groups.items()
    }
    return console.show(found, lambda *_: print_fields(console, fields))


def _add(arguments: argparse.Namespace, console: Console) -> int:
    args = {
        name: value
        for name in ("text", "project", "language", "files", "class")
        if (value := getattr(arguments, name)) is not None
    }
    if pair := arguments.approve or arguments.deny:
        args |= {"verdict": "approve" if arguments.approve else "deny", "tool": pair[0], "subject": pair[1]}
    if not args:
        found: Any = console.call("hive.learn", timeout_s=SLOW_S, on_event=console.show_event)
        return console.show(found, _print_learned)
    if not pair and arguments.text is None:
        raise Usage("the lesson is missing", hint='put it first: hivemesh lesson add "TEXT" --files PATH')
    if empty := next((name for name in ("project", "language", "class") if args.get(name) == ""), None):
        raise Usage(f"--{empty} is empty")
    has_scope = arguments.project or arguments.language or arguments.all_projects
    if not has_scope and (project := _default_project(console)):
        args["project"] = project
    is_unknown = arguments.project and not _is_known(console, arguments.project)
    found = console.call("lesson.add", args | {"folder": working_folder()}, on_event=console.show_event)
    if is_unknown:
        console.warn(
            f"warning: no recent session and no other lesson is of a project {shown(arguments.project)}; "
            f"if that is a typo: hivemesh lesson remove {found['lesson']}"
        )
    console.show(found, _print_content, "learned ")
    _note_effect(console, [found])
    return 0


def _default_project(console: Console) -> str | None:
    """Return the project around this folder, unless the person says on a terminal that all projects are meant."""
    tree = TreeFinder().nearest(working_folder() or "/")
    project = tree.project() if tree.git_dir else None
    if not project or not console.asks_person():
        return project
    is_narrow = console.ask(f"Is this lesson only for {shown(project)}? No means all projects.", default=True)
    return project if is_narrow else None


def _is_known(console: Console, project: str) -> bool:
    """Tell whether a project has a lesson or a listed session, or is named like a folder around this one."""
    name = project_from(project)
    if name in map(project_from, (working_folder() or "").split("/")):
        return True
    sessions = console.call(replies.FLEET, {"own": True, "without_git": True, "all": True})
    if any(row["project"] == name for row in sessions):
        return True
    return bool(console.call("hive.lessons", {"project": name, "all": True}))


def _print_learned(console: Console, found: Any) -> None:
    print_fields(console, found)
    items = console.call(replies.INBOX, {"whole_bytes": 1 << 20, "unseen": True})
    single = sum(one["kind"] == "proposal" and "edit" in (one.get("options") or ()) for one in items)
    lists = [one["asked"][0]["choices"] for one in items if takes_ticks(one) and "reject" in (one["options"] or ())]
    if count := single + sum(len({choice["label"].split("\n")[0] for choice in choices}) for choices in lists):
        console.flush()
        console.note(f"waiting for your answer: {counted(count, 'proposed lesson')}; see hivemesh inbox")


def _note_effect(console: Console, rows: Any) -> None:
    """Say what accepted lessons do, and where."""
    if console.as_json:
        return
    console.flush()
    if any(row["stance"] == "approve" for row in rows):
        console.note("in `rule mode auto` this answers prompts on this machine, except for dangerous calls")
    if any(row["text"] and row["class"] != "personal" for row in rows):
        _note_other_machines(console)


def _note_other_machines(console: Console) -> None:
    try:
        gaps: Any = console.call("trust.gaps")
    except MeshError:  # The lesson is stored all the same.
        return
    if names := ", ".join(gaps["withholding"].values()):
        console.note(f"not used on {shown(names)}, unless you accept it there too")
        console.note(f"to let this machine teach and answer those agents, type there: {shown(gaps['command'])}")


def _print_content(console: Console, row: Any, prefix: str = "", *, to_confirm: bool = False) -> None:
    """Print all that an acceptance covers, uncut; before a question it goes where the question goes."""
    source = f", from {row['owner']} on {row['name']}" if "name" in row else ""
    lines = [f"{prefix}{row['lesson']}: {_verdict(row)} ({row['scope']}){source}"]
    if row["category"] != "lesson" or not row["text"]:
        lines.append(f"  {row['tool']}({row['pattern']})")
    lines += [f"  > {row['text']}"] if row.get("text") else []
    for line in (*lines, *(f"  file: {path}" for path in row.get("files", ()))):
        if to_confirm:
            console.warn(shown(line), quotes=True)
        else:
            console.text(shown(line), indent=4)


def _confirmed(console: Console, prefixes: list[str], question: str) -> Any:
    """Show lessons and ask about them; returns them as they were shown."""
    rows: Any = console.call("lesson.contents", {"lessons": prefixes})
    for row in () if console.as_json else rows:
        _print_content(console, row, to_confirm=console.may_ask() and not console.on_terminal)
    console.flush()
    console.confirm(question.format(counted(len(rows), "lesson")), "nothing was changed", reason="needs_yes")
    return rows


def _accept(arguments: argparse.Namespace, console: Console) -> int:
    if arguments.undo:
        return _withdraw(arguments, console)
    question = "Agents and `rule mode auto` may follow what you accept, and a denial becomes a rule. Accept {}?"
    rows = _confirmed(console, arguments.lessons, question)
    args = {"lessons": [row["id"] for row in rows], "contents": [row["content"] for row in rows]}
    found = console.call("lesson.accept", args, on_event=console.show_event)
    console.show_text(found, "accepted as shown, on this machine")
    _note_effect(console, rows)
    return 0


def _withdraw(arguments: argparse.Namespace, console: Console) -> int:
    args = {"lessons": arguments.lessons, "mute": not arguments.undo}
    found: Any = console.call("lesson.reject", args, on_event=console.show_event)
    for row in found:
        if row["accepted_on"]:
            console.note(shown(f"{row['lesson']} is still accepted on {', '.join(row['accepted_on'])}"))
    return console.show(found, _print_lessons)


def _remove(arguments: argparse.Namespace, console: Console) -> int:
    named, is_one = arguments.lessons, len(arguments.lessons) == 1
    if bool(named) == arguments.reset:
        raise Usage("give either the ids of lessons or --reset", hint="list them with: hivemesh lesson list")
    if arguments.reset:
        done: Any = console.call("lesson.remove", {"reset": True}, timeout_s=SLOW_S)
        return console.show_text(done, f"new decisions can teach {counted(done['reset'], 'forgotten lesson')} again")
    if is_one:
        console.confirm_deletion(f"Forget lesson {shown(named[0])} on all your machines?")
    elif console.asks_person():
        named = [row["id"] for row in _confirmed(console, named, "Forget {} on all your machines?")]
    args: dict[str, object] = {"lesson": named[0]} if is_one else {"lessons": named}
    found: Any = console.call("lesson.remove", args, timeout_s=SLOW_S, on_event=console.show_event)
    ids = ", ".join(shown(row["lesson"]) for row in ([found] if is_one else found))
    return console.show_text(found, f"forgot {ids}; your other machines do so as soon as they hear of it")


def _distill(arguments: argparse.Namespace, console: Console) -> int:
    found: Any = console.call("lesson.distill", timeout_s=SLOW_S)
    code = console.show(found, _print_distilled)
    if console.asks_person():
        from node.cli.commands.lesson.read_messages import read_messages

        console.flush()
        read_messages(console)
    return code


def _print_distilled(console: Console, found: Any) -> None:
    _print_lessons(console, found["widened"], "no lesson was widened to more projects or calls")
    console.text(f"{counted(found['units'], 'lesson')} stored on this machine, {found['archived']} archived")
