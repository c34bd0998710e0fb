"""The table of all keys. The app dispatches by it, and help, hints and the menu of actions are made from it."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from node.cli.tui.lines import Line, folded
from node.cli.tui.sidebar import GLYPHS
from node.cli.tui.tree import in_words


class Key(NamedTuple):
    """A command with its keys, separated by spaces: in the list, and after the prefix from anywhere.

    A command that starts with ``do:`` is an action of the chosen row, one with ``page:`` a page of the main pane.
    """

    command: str
    in_list: str
    prefixed: str
    meaning: str


DIGITS = "1 2 3 4 5 6 7 8 9"
KEYS: tuple[Key, ...] = (
    Key("down", "j down", "", "move down"),
    Key("up", "k up", "", "move up"),
    Key("jump", "pageup pagedown", "", "move by a page"),
    Key("jump", "home end", "", "move to an end"),
    Key("parent", "left", "", "go to the parent"),
    Key("child", "l right", "", "go to the first child"),
    Key("fold", "space", "", "fold or unfold"),
    Key("enter", "enter", "", "enter the terminal, else the conversation or task"),
    Key("do:open", "tab", "", "open the session, also outside HiveMesh's terminals"),
    Key("back", "escape", "", "clear the filters, else leave the overview"),
    Key("tree", "", "t", "give the keys to the list, with the inspector"),
    Key("overview", "T", "T", "the overview: the list and the jobs as a graph"),
    Key("next", "", "j n", "enter the next session"),
    Key("previous", "", "k p", "enter the previous session"),
    Key("number", DIGITS, DIGITS, "enter the session of that number"),
    Key("waiting", "w", "w", "go to who has needed you longest, then the next"),
    Key("menu", ".", ".", "all actions of the row"),
    Key("do:allow", "y", "", "allow the request that is shown"),
    Key("do:deny", "N", "", "deny it, with a reason"),
    Key("do:say", "i", "i", "say something to the agent"),
    Key("do:stop", "Z", "Z", "stop it: pause and end its command, or cancel the task"),
    Key("do:resume", "C", "C", "resume the paused session"),
    Key("do:compact", "c", "", "compact the conversation"),
    Key("do:show", "m", "m", "read the conversation"),
    Key("do:diff", "d", "D", "read the diff"),
    Key("do:apply", "Y", "", "apply the changes to your work tree"),
    Key("do:undo", "u", "", "undo that"),
    Key("details", "=", "", "details in place of the conversation, or back"),
    Key("do:record", "R", "", "record the session's highlights"),
    Key("new", "n", "c", "new terminal"),
    Key("delegate", "D", "A", "hand a prompt to an agent on another machine"),
    Key("run", "!", "!", "run a command on another machine"),
    Key("goal", "G", "g", "start a job from a goal"),
    Key("do:rename", ",", ",", "rename the terminal"),
    Key("do:role", "ctrl+r", "ctrl+r", "set the session's role"),
    Key("do:restart", "", "R", "restart it; an agent resumes"),
    Key("do:kill", "x", "x", "end it; x again confirms"),
    Key("do:rm", "X", "X", "remove it, or dismiss a result"),
    Key("close_all", "", "Q", "end all terminals of this machine"),
    Key("stop_all", "E", "E", "stop every agent of the fleet; y confirms"),
    Key("resume_all", "U", "U", "resume all sessions, and let tasks start; y confirms"),
    Key("hold", "H h", "H", "put the fleet on hold, or end the hold; y confirms"),
    Key("search", "/", "", "search the list"),
    Key("page:search", "F", "F", "find words in the conversations of all machines"),
    Key("group", "g", "", "group by project, machine or status"),
    Key("sort", "s", "", "sort by name, status, activity, cost or context"),
    Key("status", "f", "", "only one status"),
    Key("focus", "v", "", "only sessions that stand out"),
    Key("clear", "z", "", "clear the filters"),
    Key("page:inbox", "a", "a", "inbox"),
    Key("page:jobs", "J", "J", "jobs"),
    Key("page:mail", "e", "e", "mail: messages, roles, claims"),
    Key("page:gate", "M", "M", "gate: decisions, review, insights"),
    Key("mode", "ctrl+b", "", "change the gate's mode"),
    Key("page:machines", "p", "", "machines"),
    Key("pair", "A", "", "add a machine on this network"),
    Key("phone", "B", "", "pair a phone"),
    Key("page:skills", "K", "K", "skills that your other machines have"),
    Key("page:settings", "S", "S", "settings"),
    Key("page:profile", "P", "P", "profile of this folder's repository"),
    Key("page:lessons", "L", "L", "lessons of this folder's repository"),
    Key("page:models", "O", "O", "models of jobs"),
    Key("sidebar", "", "s", "hide or show the list beside a pane"),
    Key("inspector", "I", "", "hide or show the inspector"),
    Key("width", "< >", "< >", "make the list narrower or wider"),
    Key("reconnect", "r", "r", "reconnect now"),
    Key("help", "?", "?", "this help"),
    Key("quit", "q ctrl+c", "d", "leave; everything keeps running"),
)
_OF_ANTHREX = {"parent": "h left", "inspector": "i", "hold": "H", "do:say": "I"}
TABLES = {
    "hivemesh": KEYS,
    "claudectl": KEYS,
    "anthrex": tuple(key._replace(in_list=_OF_ANTHREX.get(key.command, key.in_list)) for key in KEYS),
}
"""The tables by name; they differ only in the list."""
OF_GRAPH = (
    Key("pan", "shift+left shift+right shift+up shift+down", "", "pan; so do the wheel and a drag"),
    Key("pan", "0", "", "return to the chosen box"),
    Key("pan", "+ -", "", "longer or shorter labels"),
)
PREFIXED = {name: key.command for key in KEYS for name in key.prefixed.split()}
ROW_ACTS = {
    key.in_list: key.command.removeprefix("do:")
    for key in KEYS
    if key.command in ("do:say", "do:stop", "do:resume", "do:diff", "do:apply", "do:undo")
} | {".": "actions"}
"""The actions by key in a pane that shows one session or task, so that a verb has the same key as in the list."""

MEANINGS = (
    ("1-9", "a session keeps its number while it is listed"),
    ("5m", "time in this status"),
    ("[main]", "branch"),
    ("+3", "entries that are folded away"),
    ("-", "unknown, which is never shown as 0"),
    ("tokens", "input, output and cache together"),
    ("context", "share of the model's window that is used"),
    ("cost", "estimate from list prices, in US dollars"),
    ("12 ms", "round trip to the session's machine"),
    ("2 wait", "inbox items, jobs to accept and results to apply"),
    ("HELD", "nothing new starts here, or of the named project"),
)
STATUS_MEANINGS = {
    "needs_you": "a permission or a question waits",
    "stuck": "busy by its own word, but nothing happens",
    "limited": "its quota is used up",
    "your_turn": "its turn has ended",
    "working": "in the middle of a turn",
    "stopping": "paused, but not yet seen to stand still",
    "unknown": "no agent tells, as in a shell",
    "ended": "its process is gone",
}
MOUSE = (
    ("click", "enter a session, or fold a group"),
    ("right click", "actions of the row"),
    ("wheel", "scroll"),
    ("Shift-drag", "select text"),
)
_NAMES = {"down": "↓", "up": "↑", "left": "←", "right": "→", "escape": "Esc", "pageup": "PgUp", "pagedown": "PgDn"}
_KEY_COLUMNS = 14
PREFIX_HINTS = (
    ("tree", "list"),
    ("next", "next"),
    ("waiting", "who waits"),
    ("new", "new"),
    ("page:inbox", "inbox"),
    ("quit", "leave"),
    ("menu", "actions"),
    ("help", "help"),
)
_LIST_HINTS = (
    ("new", "new"),
    ("delegate", "delegate"),
    ("run", "run"),
    ("goal", "goal"),
    ("page:inbox", "inbox"),
    ("page:search", "find"),
    ("stop_all", "stop all"),
    ("quit", "leave"),
)
_STARTING = ("new", "delegate", "run", "goal")
_STOPPING = ("stop_all", "resume_all")
_FIRST = ("allow", "deny", "resume", "say", "stop", "apply", "undo", "show", "diff")
"""Actions whose keys lead the help, if the chosen row has them."""
_OVERVIEW_HINTS = (("pan", "pan"), ("inspector", "inspector"), ("fold", "fold"), ("search", "search"), ("back", "back"))


def of_overview(table: Sequence[Key]) -> tuple[Key, ...]:
    """Return the keys of the overview: those of the list, except that ``h`` goes left in the graph."""
    changed = {command: _OF_ANTHREX[command] for command in ("parent", "hold")}
    return (*OF_GRAPH, *(key._replace(in_list=changed.get(key.command, key.in_list)) for key in table))


def spelled(keys: str) -> str:
    """Return keys of the table as people write them."""
    return {DIGITS: "1-9", OF_GRAPH[0].in_list: "Shift-arrows"}.get(keys) or " ".join(
        _NAMES.get(key) or (key.capitalize().replace("+", "-") if len(key) > 1 else key) for key in keys.split()
    )


def in_list(name: str, table: Sequence[Key]) -> str | None:
    """Return the command of a key in the list."""
    return next((key.command for key in table if name in key.in_list.split()), None)


def first_key(command: str, table: Sequence[Key] = KEYS, *, prefixed: bool = False) -> str:
    """Return the first key of a command; empty if it has none."""
    keys = next((key.prefixed if prefixed else key.in_list for key in table if key.command == command), "")
    return spelled(keys if keys in (DIGITS, OF_GRAPH[0].in_list) else keys.partition(" ")[0])


def hint_line(
    hints: Sequence[tuple[str, str]], columns: int, table: Sequence[Key] = KEYS, *, prefixed: bool = False
) -> Line:
    """Format commands with a word for each; those before the last one are left out where they do not fit."""
    parts = [(first_key(command, table, prefixed=prefixed), word) for command, word in hints]
    while len(parts) > 1 and sum(len(key) + len(word) + 3 for key, word in parts) > columns:
        del parts[-2]
    return tuple(span for key, word in parts for span in ((f" {key}", "bold"), (f" {word} ", "dim")))


def list_hints(
    allowed: Sequence[str], columns: int, table: Sequence[Key], *, is_held: bool, dismisses: bool = False
) -> Line:
    """Format the hints of the list or the overview, given the actions that the chosen entry allows."""
    words = {"deny": "dismiss"} if dismisses else {}
    actions = [(f"do:{do}", words.get(do, do)) for do in _FIRST[:-2] if do in allowed]
    of_row = [("enter", "go there"), *actions, ("menu", "actions")]
    hints = of_row if allowed else []
    if is_held:
        hints.append(("resume_all", "resume all"))
    return hint_line([*hints, *(_OVERVIEW_HINTS if OF_GRAPH[0] in table else _LIST_HINTS)], columns, table)


def help_lines(
    prefix: str,
    pane: tuple[str, Sequence[tuple[str, str]]] | None,
    columns: int,
    table: Sequence[Key] = KEYS,
    allowed: Sequence[str] = (),
) -> list[Line]:
    """Format the help, first the few keys of what has the focus: a pane, given by its title and keys, or the chosen
    row, given by the actions that it allows.
    """
    of_row = ["enter", *(f"do:{do}" for do in _FIRST if do in allowed), "menu"] * bool(allowed)
    pans = ["pan"] * (OF_GRAPH[0] in table)
    first = [*of_row, *_STARTING, *_STOPPING, *pans]

    def rows(commands: Sequence[str]) -> list[tuple[str, str]]:
        found = (key for command in dict.fromkeys(commands) for key in table if key.command == command)
        return [(spelled(key.in_list), key.meaning) for key in found if key.in_list]

    of_list = [
        ("For the chosen row", rows(of_row)),
        ("Start something", rows(_STARTING)),
        ("Stop everything", rows(_STOPPING)),
        (
            "In the overview" if OF_GRAPH[0] in table else "In the list",
            rows([*pans, *(key.command for key in table if key.command not in first)]),
        ),
    ]
    prefixed = [(spelled(key.prefixed), key.meaning) for key in KEYS if key.prefixed]
    anywhere = (f"Anywhere, after {prefix}", [*prefixed, (prefix, f"send {prefix} itself")])
    statuses = [(f"{GLYPHS[status][0]} {in_words(status)}", meaning) for status, meaning in STATUS_MEANINGS.items()]
    sections = [
        *([pane, anywhere, *of_list] if pane else [*of_list, anywhere]),
        ("Mouse", MOUSE),
        ("Glyphs", statuses),
        ("Numbers", MEANINGS),
    ]
    return [line for title, listed in sections if listed for line in _section(title, listed, columns)][:-1]


def _section(title: str, rows: Sequence[tuple[str, str]], columns: int) -> Iterator[Line]:
    yield ((title, "bold"),)
    for keys, meaning in rows:
        if len(keys) >= _KEY_COLUMNS:
            yield ((f" {keys}", "cyan"),)
        for at, part in enumerate(folded(meaning, columns - _KEY_COLUMNS - 1)):
            yield (f" {'' if at or len(keys) >= _KEY_COLUMNS else keys:<{_KEY_COLUMNS}}", "cyan"), (part, "")
    yield ()
