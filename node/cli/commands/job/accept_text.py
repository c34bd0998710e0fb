"""The warnings of ``job accept``, which the command and the TUI share."""

from __future__ import annotations

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any


def accept_warnings(found: Any) -> list[str]:
    """List what was not tested, and what ``git commit`` would have done."""
    lines = [f"untested: {one}" for one in found.get("untested", ())]
    lines += [f"this pull request stays open: {link}" for link in found.get("open_prs", ())]
    if hooks := found.get("skipped_hooks"):
        lines.append(f"your git hooks did not run: {', '.join(hooks)}")
    if found.get("unsigned"):
        lines.append("the new commits are not signed, although commit.gpgsign is set")
    if found.get("warning"):
        lines.append(f"warning: {found['warning']}")
    return lines
