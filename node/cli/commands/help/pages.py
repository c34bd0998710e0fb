"""The pages of the manual, which are installed with the program."""

from __future__ import annotations

from pathlib import Path

DOCS = Path(__file__).parents[4] / "docs"
FOLDERS = ("start", "guides", "reference", "internals")
RELEASED_PAGES = {
    old: new
    for new, names in {
        "agents-together": "interrupts mail claims delegating",
        "commands": "cli",
        "index-and-server": "index search server",
        "job-files": "profile steps lead history",
        "jobs": "pull_requests",
        "lessons": "hive prompts claude-code",
        "memory": "notes reference/notes",
        "one-machine": "hooks",
        "outsiders": "outsider access",
        "performance": "scale",
        "rules": "gate review model",
        "reference/machines": "projects",
        "screens-and-notices": "tui record dashboard",
        "slurm": "cluster clusters reference/clusters",
        "spending": "spend",
        "states": "sessions health transcripts",
        "stopping": "hold",
        "task-agents": "agent-files reference/agent-files",
        "task-sandbox": "task-access reference/task-access",
        "task-setup": "environment",
        "tasks": "further-files reference/further-files",
        "team": "sharing",
        "terminals": "move",
        "troubleshooting": "troubles reference/troubles",
    }.items()
    for old in names.split()
}
"""Names that pages had in released versions, with the page that has their subject."""
SUBJECTS = {"notifications": "screens-and-notices", "problems": "troubleshooting"}
"""Usual terms that are no page's name, with the guide to each."""


def list_pages() -> dict[str, Path]:
    """Return the pages by name. A name that is taken gets its folder in front, as in ``internals/jobs``."""
    found = {"pages": DOCS / "README.md"}
    for folder in FOLDERS:
        for path in sorted((DOCS / folder).glob("*.md")):
            found[f"{folder}/{path.stem}" if path.stem in found or path.stem in RELEASED_PAGES else path.stem] = path
    return found


def find_page(name: str) -> Path | None:
    """Find a page by its name, its released name, its subject or its path."""
    name, pages = name.lower().removeprefix("docs/").removesuffix(".md"), list_pages()
    by_path = {f"{path.parent.name}/{path.stem}": path for path in pages.values()}
    return pages.get((RELEASED_PAGES | SUBJECTS).get(name, name)) or by_path.get(name)
