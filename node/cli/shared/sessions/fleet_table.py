"""The table of ``fleet``: on a terminal a row for each session or terminal with details below it, in a pipe one line
for each.

A terminal in which no agent runs has no ``session``.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from datetime import datetime
from typing import Literal

from node.base import replies
from node.cli.console import age, counted, shown, size
from node.cli.table import Column, cut, machine, painted, table_lines
from node.cli.text_width import width_of, wrapped

STATUSES = ("needs_you", "stuck", "limited", "your_turn", "working", "unknown", "ended")
"""Every status of a session, in the order of the table: first those that wait for the user."""
SUBAGENTS_MAX = 6
"""Running sub-agents that are shown below a session; further ones are counted."""
NAME_COLUMNS_MAX = 20
"""Width of a terminal's name in the place of an id; a longer one stands before the title."""
BRANCH_COLUMNS_MAX = 24
"""Width of a branch beside other texts; a longer one is cut."""
FOLDER_COLUMNS_MAX = 18
"""Width of a folder in the place of a title; of a longer one only the last names are shown."""
OPEN = "open"
"""Shown for the status ``unknown`` of a terminal in which no agent runs."""
STOPPING = "stopping"
"""Shown for a paused session that was not yet seen to stand still."""
STATES = (*STATUSES, OPEN, STOPPING, "paused", "stopped", "stale")
"""Values of ``--state``: the statuses, and the words that a table shows in their place or below them."""

_SCREEN = (
    Column("STATUS"),
    Column("ACTIVE", 1),
    Column("MACHINE", 0, 14),
    Column("PROJECT", 0, 10),
    Column("SESSION"),
    Column("TITLE", 2, 16),
    Column("AGENT", 3),
    Column("BRANCH", 6, 16),
    Column("GIT", 7),
    Column("MODEL", 9),
    Column("CONTEXT", 5),
    Column("TOKENS", 8),
    Column("COST", 4),
)
_PIPE = (
    "STATUS",
    "MACHINE",
    "PROJECT",
    "AGENT",
    "SESSION",
    "BRANCH",
    "MODEL",
    "TOKENS",
    "COST",
    "SEEN",
    "ACTIVE",
    "TITLE",
    "",
)
_PAUSES = ("paused", "stopped")
_INDENT = "    "
_DIM, _BOLD, _RED = "2", "1", "31"

COUNTS: tuple[tuple[Literal["ahead", "behind", "changed", "untracked", "conflicts"], str, str], ...] = (
    ("ahead", "↑", "ahead"),
    ("behind", "↓", "behind"),
    ("changed", "~", "changed"),
    ("untracked", "?", "untracked"),
    ("conflicts", "!", "in conflict"),
)
"""Field, mark and words of each number."""


def pipe_lines(rows: Sequence[replies.Session], now_s: float) -> list[str]:
    """Format the sessions with one uncut line for each."""
    ids = _ids(rows)
    cells = (
        _cells(row, _short(row, ids), now_s)
        | {"TITLE": _with_role(row, row.get("title")), "": (_notes(row) + _flags(row) + _news(row, now_s)).strip()}
        for row in in_order(rows)
    )
    return table_lines(_PIPE, [[found[head] for head in _PIPE] for found in cells])


def screen_lines(
    rows: Sequence[replies.Session], hints: Mapping[str, str], now_s: float, *, columns: int, colour: bool
) -> list[str]:
    """Format the sessions for a terminal.

    Args:
        rows: The sessions.
        hints: The way to answer a session, by its id or else its terminal's.
        now_s: This machine's clock.
        columns: Width of the terminal.
        colour: Use colours.
    """
    rows = in_order(rows)
    # Titles get their room before the less important columns do.
    heads = [
        head._replace(least=max(head.least, columns - 110, min(36, columns - 62))) if head.head == "TITLE" else head
        for head in _SCREEN
    ]
    cells = [
        _cells(row, address, now_s)
        | {"STATUS": status_of(row), "TITLE": title_of(row, address)}
        | ({"BRANCH": git_branch(row["git"] or {})} if row.get("git") else {})
        for row, address in zip(rows, addresses(rows), strict=True)
    ]
    head, *table = table_lines(
        heads, [[found[one.head] for one in heads] for found in cells], columns=columns, colour=colour
    )
    lines, has_git = [painted(head, _DIM, colour)], {"BRANCH", "GIT"} <= set(head.split())
    for at, (row, line) in enumerate(zip(rows, table, strict=True)):
        if "shared_by" in row:
            if not at or row["shared_by"] != rows[at - 1].get("shared_by"):
                lines += ["", painted(cut(shown(f"shared by {row['shared_by']}:"), columns), _DIM, colour)]
        elif at and row["status"] != rows[at - 1]["status"]:
            lines.append("")
        lines += [line, *_details(row, "" if has_git else git_note(row), now_s, columns, colour)]
        if (asker := row["session"] or row.get("terminal") or "") in hints and "shared_by" not in row:
            lines += [painted(part, _BOLD, colour) for part in wrapped(_INDENT + hints[asker], columns)]
        lines += [painted(cut(_INDENT + part, columns), _DIM, colour) for part in _running_subagents(row)]
    return lines


def totals_line(rows: Sequence[replies.Session]) -> str:
    """Count the user's sessions by status, and those of other people together."""
    counts = Counter("shared" if "shared_by" in row else status_of(row) for row in rows)
    return ", ".join(
        f"{counts[status]} {status}"
        for status in (*STATUSES[:-1], STOPPING, OPEN, STATUSES[-1], "shared")
        if counts[status]
    )


def in_order(rows: Sequence[replies.Session]) -> list[replies.Session]:
    """Sort by person and status, then who has needed the user longest, or the newest first; activity does not move a
    row.
    """

    def place(row: replies.Session) -> tuple[str, int, bool, float]:
        since_s = seconds(row.get("since")) or 0
        rank = STATUSES.index(row["status"] if row["status"] in STATUSES else "unknown")
        return row.get("shared_by", ""), rank, row["stale"], since_s if row["status"] == "needs_you" else -since_s

    return sorted(rows, key=place)


def short_id(session: str, ids: set[str]) -> str:
    """Return the first characters of a session's id, as many as tell it from the others; Codex's ids start with the
    time.
    """
    alike = [other for other in ids if other.startswith(session[:8]) and other != session]
    starts = (session[:length] for length in range(8, len(session)))
    return next((start for start in starts if not any(other.startswith(start) for other in alike)), session)


def addresses(rows: Sequence[replies.Session]) -> list[str]:
    """Return for each row the ID that commands take: its terminal's name, with the machine if several have it, or a
    short id.
    """
    ids = _ids(rows)
    holders = {(row["terminal"], str(row["terminal_name"]).casefold()) for row in rows if row.get("terminal_name")}
    counts = Counter(name for _, name in holders)

    def address(row: replies.Session) -> str:
        name = str(row.get("terminal_name") or "")
        name = f"{row['name']}:{name}" if counts[name.casefold()] > 1 else name
        return name if 0 < width_of(name) <= NAME_COLUMNS_MAX else _short(row, ids)

    return [address(row) for row in rows]


def on_screen(row: replies.Session) -> replies.Session:
    """Return a row as screens show it: a turn has ended even if it left a command running. Pipes keep ``working``."""
    return {**row, "status": "your_turn"} if row.get("background") else row


def status_of(row: replies.Session) -> str:
    """Return the status that people are shown."""
    if row.get("stopping"):
        return STOPPING
    if row["status"] == "working" and is_paused(row):  # Only a command in the background is left.
        return "your_turn"
    return (
        OPEN if row["session"] is None and (row["agent"], row["status"]) == ("shell", "unknown") else str(row["status"])
    )


def is_paused(row: replies.Session) -> bool:
    """Tell whether the gate denies a session's calls."""
    return not set(_PAUSES).isdisjoint(row.get("health", ()))


def unfinished(row: replies.Session) -> list[str]:
    """Return the mark of a turn that was cut short, unless the session's health tells that; a list of at most one."""
    return ["cut short"] if row.get("cut_short") in ("limit", "lost") and not is_paused(row) else []


def states_of(row: replies.Session) -> list[str]:
    """Return the values of ``--state`` that select a row."""
    marks = {"stale": row["stale"], "shared": "shared_by" in row}
    return [row["status"], status_of(row), *row["health"], *(word for word, is_set in marks.items() if is_set)]


def title_of(row: replies.Session, address: str) -> str:
    """Return a session's title, or the folder of a terminal without one, after its role and the terminal's name unless
    the address has that.
    """
    name = row.get("terminal_name")
    title = row.get("title") or (_folder_end(row.get("cwd") or "") if row["session"] is None else None)
    named = ": ".join(part for part in (name if name != address.rpartition(":")[2] else None, title) if part)
    return _with_role(row, named) or ""


def _with_role(row: replies.Session, title: str | None) -> str | None:
    return f"({row['role']}) {title or ''}".strip() if row.get("role") else title


def _folder_end(path: str) -> str:
    """Shorten a long path at its start, since titles are cut at their end."""
    names = path.split("/")
    ends = (path, *("…/" + "/".join(names[at:]) for at in range(2, len(names))))
    return next((end for end in ends if width_of(end) <= FOLDER_COLUMNS_MAX), ends[-1])


def git_note(row: replies.Session) -> str:
    """Format the git state for a line of text, such as ``[main ↑2 ~3]``; empty if there is none."""
    git = row.get("git")
    return f"[{cut(shown(git_branch(git)), BRANCH_COLUMNS_MAX)} {git_marks(git)}]" if git else ""


def _ids(rows: Sequence[replies.Session]) -> set[str]:
    return {str(row[key]) for row in rows for key in ("session", "terminal") if row.get(key)}


def _short(row: replies.Session, ids: set[str]) -> str:
    return short_id(row["session"] or row.get("terminal") or "", ids)


def tokens_used(tokens: Mapping[str, int | None]) -> str:
    """Format the number of all tokens of a session; unknown is a dash."""
    known = [count for count in tokens.values() if count is not None]
    return size(sum(known)) if known else "-"


def cost_text(usd: float | None) -> str:
    """Format a cost; unknown is a dash."""
    return "-" if usd is None else f"${usd:.2f}"


def context_text(pct: float | None) -> str:
    """Format the used part of a context; unknown is a dash."""
    return "-" if pct is None else f"{pct}%"


def subagent_name(subagent: replies.Subagent) -> str:
    """Return the kind and title of a sub-agent, or its id."""
    return ": ".join(part for part in (subagent["kind"], subagent["title"]) if part) or subagent["id"]


def subagent_line(subagent: replies.Subagent) -> str:
    """Describe a sub-agent, indented by its depth."""
    name = subagent_name(subagent)
    doing = f" ({subagent['doing']})" if subagent["doing"] else ""
    return shown(f"{'  ' * (subagent['depth'] - 1)}└ {subagent['status']}  {name}{doing}")


def _cells(row: replies.Session, address: str, now_s: float) -> dict[str, object]:
    active_s, git = seconds(row.get("last_active") or row.get("since")), row.get("git")
    return {key.upper(): row.get(key) for key in ("status", "project", "title", "agent", "model")} | {
        "MACHINE": machine(row),
        "SESSION": address,
        "BRANCH": git["branch"] if git else row.get("branch"),
        "GIT": git and git_marks(git),
        "ACTIVE": age(now_s - active_s) if active_s else None,
        "CONTEXT": context_text(row["context_pct"]),
        "TOKENS": tokens_used(row["tokens"]),
        "COST": cost_text(row["cost_usd"]),
        "SEEN": age(row["age_s"]) + (" stale" if row["stale"] else ""),
    }


def _details(row: replies.Session, git: str, now_s: float, columns: int, colour: bool) -> Iterator[str]:
    """Yield the lines below a session; a request to the user is wrapped, other texts are cut."""
    stale = f"[stale: not heard for {age(row['age_s'])}] " if row["stale"] else ""
    flags = shown(stale + _flags(row, _PAUSES if row.get("stopping") else ()))
    news = shown(_news(row, now_s))
    if row["status"] == "needs_you":
        if flags or news:
            yield from wrapped((_INDENT + flags + news).rstrip(), columns)
    elif text := (_INDENT + flags + f"{git} {news}".strip()).rstrip():
        text, end = cut(text, columns), len(_INDENT + flags)
        yield painted(text[:end], _RED, colour) + painted(text[end:], _DIM, colour)


def _notes(row: replies.Session) -> str:
    notes = (
        "shared_by" in row and f"shared by {row['shared_by']}",
        row.get("terminal_name") and f"terminal {row['terminal_name']}",
        row.get("git") and f"git: {git_words(row['git'] or {})}",
    )
    return "".join(f"[{note}] " for note in notes if note)


def _flags(row: replies.Session, without: Sequence[str] = ()) -> str:
    words = [word for word in row["health"] if word not in without] + unfinished(row)
    if row.get("no_hooks") == "setup":
        words = ["restart this session", *(word for word in words if word != "unguarded")]
    if row.get("guarded_again"):
        words = ["was unguarded" if word == "unguarded" else word for word in words]
    return f"[{', '.join(words)}] " if words else ""


def _news(row: replies.Session, now_s: float) -> str:
    """Return the one text that says most about a session now."""
    resets_s = seconds((row["limit"] or {}).get("resets_at"))
    if row["status"] == "limited" and resets_s and resets_s > now_s:
        return f"its quota is reset in {age(resets_s - now_s)}"
    words = f'"{row["last_words"]}"' if row.get("last_words") else ""
    if row.get("background") and words and not row["waiting_for"]:  # It may have asked something.
        return f"[{cut(row.get('doing') or '', 40)}] {words}"
    return str(row["waiting_for"] or row.get("doing") or words)


def _running_subagents(row: replies.Session) -> list[str]:
    """Describe the sub-agents that have not ended, and their parents."""
    wanted: list[replies.Subagent] = []
    for subagent in reversed(row.get("subagents") or ()):
        if subagent["status"] != "ended" or any(child["parent"] == subagent["id"] for child in wanted):
            wanted.insert(0, subagent)
    more = len(wanted[SUBAGENTS_MAX:]) + (
        row["subagents_omitted"] if wanted and len(wanted) == len(row["subagents"]) else 0
    )
    return [*map(subagent_line, wanted[:SUBAGENTS_MAX]), *([f"└ {counted(more, 'more sub-agent')}"] if more else [])]


def seconds(text: str | None) -> float | None:
    """Convert a time from JSON to seconds since 1970."""
    try:
        return datetime.fromisoformat(text or "").timestamp()
    except ValueError:
        return None


def git_branch(git: replies.GitState) -> str:
    """Return the branch, or a text that no branch can be named."""
    return str(git["branch"] or "(detached HEAD)")


def git_marks(git: replies.GitState) -> str:
    """Format the numbers briefly, such as ``↑2 ~3 ?1``."""
    return " ".join(f"{mark}{git[field]}" for field, mark, _ in COUNTS if git[field]) or "clean"


def git_words(git: replies.GitState) -> str:
    """Format the numbers in words, such as ``2 ahead, 3 changed``."""
    return ", ".join(f"{git[field]} {words}" for field, _, words in COUNTS if git[field]) or "clean"


def health_fields(row: replies.Session) -> Iterator[tuple[str, str]]:
    """Yield the heading and the text of each line: the words and the score, then each of its parts with its
    evidence.
    """
    words, findings = ", ".join([*row["health"], *unfinished(row)]).replace("_", " "), row.get("findings") or ()
    score = f"score {min(100, sum(one['score'] for one in findings))} of 100 (0 is best)" if findings else ""
    yield "health" if words or not findings else "hint", "; ".join(part for part in (words, score) if part)
    for one in findings:
        yield "", f"+{one['score']} {one['check'].replace('_', ' ')}: {one['text']}"
