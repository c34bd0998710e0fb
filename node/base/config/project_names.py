"""The name that a project had up to version 0.2.0, under which rules, holds and spending may be stored."""

from __future__ import annotations

NAMELESS = "project"
"""Former name of every folder without a Latin letter or digit."""


def former_name(project: str) -> str:
    """Return a name without the hash that ``mesh.base.names.project_from`` adds for letters outside ASCII."""
    stem, _, suffix = project.rpartition("--")
    return stem if stem and len(suffix) == 8 and not suffix.strip("0123456789abcdef") else project


def present_name(typed: str, projects: list[str]) -> str:
    """Return the one project whose former name was typed; the text itself if it is in use or not unique."""
    renamed = [project for project in projects if former_name(project) == typed]
    return renamed[0] if len(renamed) == 1 and typed not in projects else typed


def names_of(project: str) -> tuple[str, ...]:
    """List the names by which a stored line can mean a project, the present one first."""
    former = former_name(project)
    return (project,) if former == project else (project, former)
