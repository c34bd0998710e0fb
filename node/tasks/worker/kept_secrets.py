"""Keeps a run's logins out of what its worker saves, and names the saved files that hold a secret all the same."""

from __future__ import annotations

import os
import re
import shlex
from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress
from pathlib import Path

from hive.redaction.redact import contains_secret
from mesh.base.known_secrets import REGISTRY_SETTINGS, holds_login, is_home_secret, is_secret_name
from mesh.base.printable import escaped_exactly, first_few
from node.base.messages.output import LeftOutput
from node.base.messages.tasks import has_setup
from node.base.system.files import opened_folder, read_inner
from node.tasks.executor.mask import forms_of
from node.tasks.state.task import Task
from node.tasks.worker.workspace_parts import OTHER_FILES
from node.undo.output_copies import read_manifest, update_about
from node.undo.store import list_copies

SECRET_BYTES_MIN = 8
"""Shortest value that counts as a secret in a file; shorter ones occur by chance."""
HOLDS_SECRET = "a value of --env is in the saved"
LOGIN_BYTES_MAX = 16 << 10
LOGINS_READ_MAX = 500
"""Size and number of the hidden files that are read to find logins; others are saved."""
_LOGIN_NAME = re.compile(r"(?i)\.?(\w+[-_])?(token|auth|api[-_]?key|secret|password|cookies)(\.(json|ya?ml|toml|txt))?")
_HIDDEN = ("home/.", "home/Library/", "tmp/.")
_COPIES_NAMED_MAX = 16
_FILES_NAMED_MAX = 3


def is_known_login(path: str) -> bool:
    """Check a path in a task for a known file of credentials, or a name of one among its hidden files."""
    if is_home_secret(path):
        return True
    if not path.startswith(_HIDDEN):
        return False
    name = os.path.basename(path)
    return path.removeprefix("home/") in REGISTRY_SETTINGS or is_secret_name(name) or bool(_LOGIN_NAME.fullmatch(name))


def find_logins(folder: Path, sizes: Mapping[str, int], secrets: list[bytes]) -> set[str]:
    """Select the credentials among a task's files: known ones, and small hidden ones with a secret. It blocks."""
    logins = set(filter(is_known_login, sizes))
    small = [path for path, size in sizes.items() if path.startswith(_HIDDEN) and size <= LOGIN_BYTES_MAX]
    with opened_folder(folder) as at:
        for path in sorted(small, key=lambda path: path.count("/"))[:LOGINS_READ_MAX]:
            content = read_inner(at, os.fsencode(path), LOGIN_BYTES_MAX) or b""
            if b"\0" in content:
                continue  # A database is a result, whatever it holds.
            if any(secret in content for secret in secrets) or contains_secret(content.decode(errors="replace")):
                logins.add(path)
    return logins


def deleted_logins_note(paths: Collection[str]) -> str:
    """Name the logins that are deleted with a task's folder."""
    if not paths:
        return ""
    names = sorted(path.removeprefix("tree/") for path in paths)
    return f"deleted as a login: {_some(names)}. "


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
            saved = {*manifest.get("files", ()), *manifest.get("sizes", ())}
            hidden = [path for path in saved if is_home_secret(path) or path.startswith("home/.")]
            found[copy.id] = copy, sorted(hidden, key=lambda path: (not is_home_secret(path), path))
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
