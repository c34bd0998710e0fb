"""The bottom line: checkout, machine and round trip of the chosen entry, a hold, how many wait, and the prefix key."""

from __future__ import annotations

from node.base import replies
from node.cli.console import age, counted
from node.cli.shared.sessions.fleet_table import git_branch, git_words
from node.cli.tui.lines import Line, Span, clipped, spread, width_of_line
from node.cli.tui.state import FleetState

_GAP: Span = ("  ", "")
_TITLE_AND_BRANCH_MIN = 20


def bar_line(
    state: FleetState,
    title: str,
    row: replies.Row,
    prefix: str,
    columns: int,
    now_s: float,
    *,
    in_terminal: bool = False,
) -> Line:
    """Format the line; where it is too short, the title is cut first, then the branch.

    Args:
        state: The fleet.
        title: Name of what has the keys.
        row: The chosen session or task; empty for none.
        prefix: Name of the prefix key.
        columns: Width of the screen.
        now_s: This machine's clock.
        in_terminal: A terminal has the keys; the way back is named if there is room.
    """
    count = state.waiting()
    waits: Span = (f" {count} waiting ", "bold red reverse") if count else ("0 waiting", "dim")
    right = [waits, _GAP, (prefix, "bold"), (" ? help ", "dim")]
    if state.gone_s is not None:
        return spread(
            [(f" no node for {age(now_s - state.gone_s)}; reconnecting ", "bold red reverse")], right[2:], columns
        )
    right[:0] = [(f"{state.under_way[0].split()[0]}…", "yellow"), _GAP] if state.under_way else []
    right[:0] = [(f" {held} ", "bold yellow reverse"), _GAP] if (held := state.held()) else []
    if state.warnings:
        right[:0] = [(f" {counted(len(set(state.warnings)), 'warning')} (.) ", "yellow reverse"), _GAP]
    place = [_GAP, *_machine(state, row)]
    room = columns - width_of_line([*place, *right]) - 1
    git = row.get("git")
    branch = git_branch(git) if git else row.get("branch")
    marks = [(f" {git_words(git)}", "")] if git else []
    if width_of_line(marks) > room - _TITLE_AND_BRANCH_MIN:  # The details have them too.
        marks = []
    git = [_GAP, (branch, "magenta")] if branch else []
    room -= width_of_line(marks)
    name = (
        *clipped([(f" {title}", "bold reverse")], max(10, min(32, room - width_of_line(git) - 1))),
        (" ", "reverse"),
    )
    left = [*name, *clipped(git, room - width_of_line(name)), *marks, *place]
    way_back = [(f"{prefix} t", "bold"), (" list", "dim"), _GAP]
    if in_terminal and width_of_line([*left, *way_back, *right]) < columns:
        right[-2:-2] = way_back
    return spread(left, right, columns)


def _machine(state: FleetState, row: replies.Row) -> Line:
    if not row or row["node"] == state.me["id"]:
        return (*clipped([(state.me["name"], "cyan")], 16), (" here", "dim"))
    label = state.machine_name(row)
    name = clipped([(label, "cyan")], 24 if "~" in label else 16)
    rtt_ms = next((peer.get("rtt_ms") for peer in state.peers if peer["node"] == row["node"]), None)
    if row.get("stale"):
        return (*name, (f" unreachable {age(row.get('age_s'))}", "red"))
    return (*name, (" " + round_trip(rtt_ms), "dim"))


def round_trip(rtt_ms: float | None) -> str:
    """Format a round trip; unknown is a dash."""
    return "- ms" if rtt_ms is None else "<1 ms" if rtt_ms < 1 else f"{rtt_ms:.0f} ms"
