"""The names under which a terminal shows machines and projects. Pipes and ``--json`` keep the stored names."""

from __future__ import annotations

from mesh.base.errors import MeshError

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping
    from typing import Any, TypeVar

    from node.cli.console import Console

    Row = TypeVar("Row", bound=Mapping[str, Any])


def labelled(console: Console, rows: Iterable[Row]) -> list[Row]:
    """Copy rows. On a terminal each gets its machine's ``label``, and the usual name of its project."""
    copies: list[Any] = [dict(row) for row in rows]
    if not console.on_terminal or not copies:
        return copies
    labels = {(member["node"], member["name"]): member.get("label") for member in known_machines(console)}
    own = [row for row in copies if row.get("project") and "shared_by" not in row]
    projects = usual_names(console, (row["project"] for row in own))
    for row in own:
        row["project"] = projects[row["project"]]
    for row in copies:
        row["label"] = labels.get((row.get("node"), row.get("name")))
    return copies


def named_by_label(console: Console, rows: Iterable[Mapping[str, Any]]) -> list[dict[str, Any]]:
    """Copy rows for printing, with the label as ``name``. Commands take a quoted label as a machine's name."""
    return [{**row, "name": row.get("label") or row["name"]} for row in labelled(console, rows)]


def known_machines(console: Console) -> list[dict[str, Any]]:
    """List the machines among which a terminal tells namesakes apart; none for a pipe."""
    if not console.on_terminal:
        return []
    try:
        mesh: Any = console.call("mesh.show", {"labels": True})
    except MeshError:
        return []
    return list(mesh["members"])


def usual_names(console: Console, projects: Iterable[str]) -> dict[str, str]:
    """Return for each project the name that stands for all clones of its repository."""
    return {project: clone_names(console, project)[0] for project in set(projects)}


def clone_names(console: Console, project: str) -> tuple[str, ...]:
    """List the project names that are shown as one with this name; the first is the one that is shown."""
    if not console.on_terminal:
        return (project,)
    from node.base.projects.clones import read_clones

    return read_clones(console.home.gate_dir).listed_together(project)
