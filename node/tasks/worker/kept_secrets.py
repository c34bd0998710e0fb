"""Keeps a run's logins out of what its worker saves, and names the saved files that hold a secret all the same."""

from __future__ import annotations

import os
import re
import shlex
from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress

from mesh.base.known_secrets import holds_login, is_home_secret
from mesh.base.printable import escaped_exactly, first_few
from node.base.messages.output import LeftOutput
from node.base.messages.tasks import has_setup
from node.tasks.executor.mask import forms_of
from node.tasks.state.left_output import group_files, parents
from node.tasks.state.task import Task
from node.tasks.worker.workspace.output import HOME_BYTES_MIN, SHARED_IN_HOME
from node.tasks.worker.workspace_parts import OTHER_FILES
from node.undo.output_copies import read_manifest, update_about
from node.undo.store import list_copies

SECRET_BYTES_MIN = 8
"""Shortest value that counts as a secret in a file; shorter ones occur by chance."""
HOLDS_SECRET = "a value of --env is in the saved"
_COPIES_NAMED_MAX = 16
_FILES_NAMED_MAX = 3


def logins_and_settings(sizes: Mapping[str, int]) -> set[str]:
    """Select known files of credentials, and small hidden files and folders of the home, by paths in a task."""
    in_home = {path.removeprefix("home/"): size for path, size in sizes.items() if path.startswith("home/.")}
    groups = group_files(in_home, SHARED_IN_HOME)
    small = {f"home/{os.fsdecode(group.path)}".rstrip("/") for group in groups if group.size_bytes < HOME_BYTES_MIN}
    return {path for path in sizes if is_home_secret(path) or not small.isdisjoint((path, *parents(path)))}


def deleted_logins_note(paths: Collection[str]) -> str:
    """Name the logins and settings that are deleted with a task's folder, those of its home by their folders."""
    if not paths:
        return ""
    in_home = {path.removeprefix("home/"): 0 for path in paths if path.startswith("home/")}
    names = [f"home/{os.fsdecode(group.path)}" for group in group_files(in_home, SHARED_IN_HOME)]
    names += sorted(path.removeprefix("tree/") for path in paths if not path.startswith("home/"))
    return f"deleted as a login or setting: {_some(names)}. "


def secret_forms(variables: Mapping[str, bytes]) -> list[bytes]:
    """List the forms in which the secret values of ``--env`` can stand in a file. A word like "production" is none."""
    values = [
        value for name, value in variables.items() if holds_login(name.encode()) or not re.fullmatch(rb"[a-z]*", value)
    ]
    long_enough = [value for value in values if len(value) >= SECRET_BYTES_MIN]
    return [form for form in forms_of(long_enough) if len(form) >= SECRET_BYTES_MIN]


def in_workspace_note(task: Task, paths: list[str], left: LeftOutput | None, machine: str) -> str:
    """Say that files of a task's workspace hold a secret, with the command that deletes them."""
    spec = task.spec
    if not paths:
        return ""
    if killed := [copy.id for copy in (left.set_aside if left else ()) if copy.reason == "killed"]:
        return in_copy_note(HOLDS_SECRET, paths, killed)
    start = f"a value of --env is in the kept {_some(paths)}"
    if spec.agent:
        free = f"hivemesh self disk --project {shlex.quote(spec.project)} --free"
        return f"{start}; to delete the project's output, there: {free} workspaces; {free} output. "
    # These options decide which workspace a run gets.
    options = {"--warm": True, "--as-me": spec.access.as_me, "--isolated": spec.access.isolated}
    options |= {"--auto-setup": spec.auto_setup is not None, "--no-setup": not has_setup(spec)}
    words = [*filter(options.get, options), *(f"--env={name}" for name in spec.env)]
    files = [os.path.relpath(f"/{path}", f"/{os.fsdecode(spec.folder)}") for path in paths[:_FILES_NAMED_MAX]]
    command = shlex.join(["hivemesh", "run", machine, *words, "--", "rm", "--", *files])
    return f"{start}; to delete: {escaped_exactly(command)}. "


def in_copy_note(what: str, paths: list[str], ids: Iterable[str]) -> str:
    """Say that saved files hold a secret, with the command that deletes their copies."""
    command = f"hivemesh self disk --free {','.join(ids)}"
    return f"{what} {_some(paths)}; to delete that copy, there: {command}. " if paths else ""


def name_earlier_logins(store: str) -> str:
    """Name the logins and settings that version 0.7.0 saved without a word, each copy once; call it in a thread."""
    found = {}
    for copy in list_copies(store):
        if copy.series and copy.path.endswith(OTHER_FILES) and not copy.is_screened:
            manifest = read_manifest(copy)
            sizes = dict.fromkeys(manifest.get("files", ()), 0) | manifest.get("sizes", {})
            found[copy.id] = copy, sorted(logins_and_settings(sizes), key=lambda path: not is_home_secret(path))
    with_files = [id_ for id_, (_, paths) in found.items() if paths]
    with_files.sort(key=lambda id_: not is_home_secret(found[id_][1][0]))
    for id_ in found.keys() - set(with_files[_COPIES_NAMED_MAX:]):
        with suppress(OSError):  # Then it is named again.
            update_about(found[id_][0], {"is_screened": True})
    named = with_files[:_COPIES_NAMED_MAX]
    paths = list(dict.fromkeys(path for id_ in named for path in found[id_][1]))
    return in_copy_note("earlier runs may have left logins in the saved", paths, named)


def _some(paths: list[str]) -> str:
    return first_few([re.sub(r"^home/", "~/", path)[-40:] for path in paths], _FILES_NAMED_MAX, escaped_exactly)
