"""Asks in ``status`` which repository carried files and older lessons are for, and takes the answer."""

from __future__ import annotations

import shlex

from mesh.base.errors import OurFault, Usage
from node.base.projects.identity import identify, is_same, is_same_or_copy, quick_identity
from node.base.projects.owners import FILE_NAME, Name, change_names, folder_of, named_tree, read_names
from node.base.projects.stored_by_name import CARRY, LESSONS, candidates
from node.base.projects.work_tree import WorkTree
from node.hooks.gate.repository import remembered_folders

TITLES = {CARRY: "copied secret files", LESSONS: "lessons without a repository"}
"""By subject, which is also the flag of ``rule assign``."""


def stored_questions(gate_dir: str, name: str, subject: str, known: Name) -> list[str]:
    """Write one warning for each repository that a subject may be for; none after a person has chosen."""
    found, owners = candidates(gate_dir, name, known), known.owners.get(subject, {}).values()
    if len(found) < 2 or (owners and subject not in known.guessed):
        return []
    questions = []
    for label, identity in found.items():
        place = label if label.startswith("/") else _described(gate_dir, label, identity)
        is_owner = any(is_same_or_copy(one, identity) for one in owners)
        questions.append(
            f"are the {TITLES[subject]} of {name} for {place}? "
            f"{'It gets them for now' if is_owner else 'It does not get them yet'}. "
            f"If so: hivemesh rule assign {shlex.quote(label)} --project {name} --{subject}"
        )
    return questions


def _described(gate_dir: str, label: str, identity: str) -> str:
    """Name a repository by a clone here that has another name, or else say how to recognise its id."""
    for folder in remembered_folders(gate_dir):
        if is_same(quick_identity(WorkTree(folder)), identity):
            return f"the repository of {folder}"
    return f"the repository {label} of another machine (a task that lacks its secret files prints its repository's id)"


def assign_stored(gate_dir: str, name: str, subject: str, place: str) -> str:
    """Give a subject to the repository in a folder, or with a short id, and return its label. Blocks.

    Raises:
        Usage: There is no such repository with that name.
        OurFault: The file cannot be written.
    """
    if place.startswith("/") and (tree := named_tree(place, name)):
        label, identity = folder_of(tree), identify(tree)
    else:
        found = candidates(gate_dir, name, (read_names(gate_dir) or {}).get(name, Name({})))
        label = next((one for one, marks in found.items() if place in (one, *marks.split())), "")
        if not label:
            hint = f"choose one of: {', '.join(found)}" if found else "give the repository's folder"
            raise Usage(f"{place} is no repository of the project {name}", hint=hint)
        identity = found[label]
    try:
        change_names(
            gate_dir, lambda names: names.setdefault(name, Name({})).assign(subject, label, identity), anew=True
        )
    except OSError as error:
        raise OurFault(f"cannot write {gate_dir}/{FILE_NAME}: {error.strerror or error}") from None
    return label
