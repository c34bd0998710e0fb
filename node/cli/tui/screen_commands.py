"""The commands of the chosen row and of the whole screen; a pane adds its own."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial

from node.cli.commands.fleet.command import FOCUSES
from node.cli.console import counted
from node.cli.shared.sessions.fleet_table import STATUSES
from node.cli.tui.keys import DIGITS, PREFIXED, Command
from node.cli.tui.screen import FleetScreen
from node.cli.tui.tree import GROUPS, SORTS, Entry, actions_of, in_words

ROW_ACTIONS = frozenset(
    {"allow", "deny", "say", "stop", "resume", "apply", "undo", "show", "diff", "kill"}
    | {"open", "rename", "restart", "rm", "role", "record", "compact", "move"}
)
"""The usual actions of rows. If a row lacks one, its key says why."""
_HINTS = {
    "allow": "answer",
    "resume": "resume",
    "say": "say",
    "stop": "stop",
    "diff": "changes",
    "apply": "apply",
    "undo": "undo",
}
_PAGES = {
    "jobs": "Jobs",
    "search": "Find words in all conversations",
    "machines": "Machines and quotas",
    "mail": "Mail, roles and claims",
    "lessons": "Lessons",
    "gate": "Decisions: what was allowed and denied",
    "skills": "Skills of your other machines",
    "settings": "Settings",
    "profile": "Profile: how jobs test this repository",
    "models": "Models of jobs",
}


def row_commands(app: FleetScreen, entry: Entry) -> Iterator[Command]:
    """Yield the actions of an entry."""
    if entry.kind == "job":
        yield Command("enter", "Open the job, with its actions", partial(app.enter, entry), "open")
    for action in actions_of(entry, app.state):
        do = action["do"]
        if do not in ROW_ACTIONS and not hasattr(app.actions, f"_do_{do}"):  # It is of a later version.
            continue
        command = Command(do, action["label"], partial(_perform, app, do, entry), _HINTS.get(do, ""), action["refused"])
        if do == "rm" and entry.kind == "ready":
            command = command._replace(name="deny", hint="dismiss")
        elif do == "rm" and entry.status == "ended":
            command = command._replace(name="kill", hint="remove")
        yield command


async def _perform(app: FleetScreen, do: str, entry: Entry) -> None:
    await app.actions.perform(do, entry)  # The actions are loaded at their first use.


def screen_commands(app: FleetScreen, entry: Entry | None) -> Iterator[Command]:
    """Yield the commands that every view has, in the order of the menu."""
    is_held = app.state.held() == "HELD"
    if warnings := list(dict.fromkeys(app.state.warnings)):
        yield Command(
            "", f"Show the {counted(len(warnings), 'warning')}", partial(app.show_texts, "Warnings", warnings)
        )
    yield Command("new", "New terminal, with a shell or an agent", lambda: app.actions.new(entry), "new")
    yield Command("delegate", "Delegate a prompt to another machine", lambda: app.actions.delegate(entry), "delegate")
    yield Command("run", "Run a command on another machine", lambda: app.actions.run(entry), "run")
    yield Command("goal", "New job from a goal", lambda: app.actions.goal(entry, app.sidebar.entries), "new job")
    yield Command("inbox", "Inbox", partial(app.open_pane, "inbox"), "inbox")
    for kind, label in _PAGES.items():
        yield Command(kind if kind in PREFIXED.values() else "", label, partial(app.open_pane, kind))
    yield Command("overview", "Overview: sessions and jobs as a graph", partial(app.show_list, as_graph=True))
    yield Command("tree", "List of sessions" if app.pane or app.parts.overview else "", app.show_list)
    yield Command("pair", "Pair with another machine on this network", app.leave_to_pair, "pair")
    yield Command("", "Pair a phone", partial(app.leave_to_pair, phone=True))
    yield Command("stop_all", "Stop all agents", lambda: app.actions.stop_all())
    yield Command("resume_all", "Resume all agents", lambda: app.actions.resume_all(), "resume all" if is_held else "")
    yield Command(
        "hold", "End the hold" if is_held else "Hold the fleet: start nothing new", lambda: app.actions.hold()
    )
    yield Command("close_all", "End all terminals of this machine", lambda: app.actions.close_all())
    yield Command("mode", "Change the mode: whether lessons answer prompts", app.ask_mode)
    yield Command("waiting", "Go to who has waited longest", partial(app.go, "waiting"))
    yield Command("next", "Next session", partial(app.go, "next"))
    yield Command("previous", "Previous session", partial(app.go, "previous"))
    for digit in DIGITS:
        yield Command(f"session {digit}", "", partial(app.go, "number", digit))
    yield Command("", "Show the last notices again", partial(app.show_texts, "Notices", app.notices.earlier))
    yield Command("sidebar", "Hide or show the list beside a view", app.toggle_list)
    yield Command("narrower", "Make the list narrower", partial(app.widen_list, -4))
    yield Command("wider", "Make the list wider", partial(app.widen_list, 4))
    yield Command("reconnect", "Reconnect now", app.reconnect)
    yield Command("help", "Help: the keys", app.show_help)
    yield Command("quit", "Leave; everything keeps running", app.leave_screen)


def list_commands(app: FleetScreen, entry: Entry | None) -> Iterator[Command]:
    """Yield the commands that only the list and the overview have."""
    navigation = app.navigation
    layout = app.parts
    if entry is not None and entry.kind == "group":
        yield Command("enter", "", navigation.fold, "unfold" if entry.hidden else "fold")
    elif entry is not None:
        yield Command("enter", "", partial(app.enter, entry), "review" if entry.kind == "ready" else "open")
    moves: dict[str, Callable[[], object]] = {
        "left": navigation.parent,
        "right": navigation.child,
        "more": navigation.fold,
    }
    moves |= {name: partial(navigation.move, name) for name in ("down", "up", "pageup", "pagedown", "home", "end")}
    yield from (Command(name, "", move) for name, move in moves.items())
    if layout.overview:
        yield from app.graph.commands()
    yield Command("search", "Search the list", navigation.search, "search")
    if app.view.filtered:
        yield Command("back", "Show everything again", app.clear_filters, "show all")
    elif layout.overview:
        yield Command("back", "", app.show_list)
    yield Command("", "Show details in place of the conversation, or back", layout.toggle_details)
    yield Command("inspector", "Hide or show the chosen row's panel", layout.toggle_inspector)
    for group in GROUPS:
        yield Command("", f"Group by {group}", partial(setattr, app.view, "group", group))
    for sort in SORTS:
        yield Command("", f"Sort by {sort}", partial(setattr, app.view, "sort", sort))
    for status in STATUSES:
        yield Command("", f"Show only: {in_words(status)}", partial(setattr, app.view, "status", status))
    for focus in FOCUSES:
        yield Command("", f"Focus on: {in_words(focus)}", partial(app.focus_on, focus))
