"""Compares the packages that a task had with those of the environments at home."""

from __future__ import annotations

import base64
import hashlib
import os
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from pathlib import Path

import trio

from node.base.messages.auto_setup import Install
from node.base.messages.packages import PACKAGE_MESSAGES, PackageList, WantPackages
from node.base.peers.asking import ask
from node.base.peers.purposes import PURPOSE_PACKAGES
from node.base.system.files import opened_user_folder
from node.tasks.environment.installers import NODE, PYTHON
from node.tasks.environment.languages import used_languages
from node.tasks.environment.packages import Installed, Packages, language_of, unpack_packages_untrusted
from node.tasks.requester.told_notes import Told
from node.tasks.state.context import TaskContext
from node.tasks.state.differences import OtherPackage
from node.tasks.state.task import Task

_ASK_S = 5
_POETRY_CACHES = (".cache", "Library/Caches")


async def other_packages(context: TaskContext, task: Task, told: Told, active: str) -> list[OtherPackage] | None:
    """List the differences, direct dependencies first; None if one end has nothing to compare.

    ``active`` is the Python environment of the caller's shell. Raises MeshError, OSError or TooSlowError.
    """
    if not (task.ignored and task.ignored.packages and task.spec.auto_setup and task.origin):
        return None
    used = used_languages(task.spec)
    installs = {n: install for n, install in enumerate(task.spec.auto_setup.installs) if language_of(install) in used}
    with ExitStack() as stack:
        top = Path(os.fsdecode(task.origin))
        places, stamp = await trio.to_thread.run_sync(_open_all, stack, top, installs, active)
        if not places:
            return None
        key = hash((task.ignored.packages, stamp))
        if told.packages[0] != key:
            request = WantPackages(task.key.task, task.key.attempt)
            with trio.fail_after(_ASK_S):
                reply = await ask(
                    context.channels, task.worker, PURPOSE_PACKAGES, PACKAGE_MESSAGES, request, PackageList
                )
            there = unpack_packages_untrusted(reply.packed)
            others: list[OtherPackage] = []
            for number, (path, place) in places.items():
                if number in there and not place.is_in_global_store():
                    others += compare_packages(path, await trio.to_thread.run_sync(place.packages), there[number])
            others.sort(key=lambda other: (not other.direct, other.there is not None, other.name))
            told.packages = (key, others)
    return told.packages[1]


def compare_packages(environment: str, here: Packages, there: Packages) -> Iterator[OtherPackage]:
    """Yield the packages that have another version, or that one end lacks."""
    for name, package in (there | here).items():
        ours = here[name].version if name in here else None
        theirs = there[name].version if name in there else None
        # One that the project names counts even if it is for some platforms, where both ends have it.
        if ours != theirs and (not package.may_lack or (package.is_direct and ours and theirs)):
            yield OtherPackage(environment, name, ours, theirs, package.is_direct)


def _open_all(
    stack: ExitStack, top: Path, installs: dict[int, Install], active: str
) -> tuple[dict[int, tuple[str, Installed]], int]:
    """Open the environment of each install that has one here, and return them with a stamp of their packages."""
    tree = stack.enter_context(opened_user_folder(top))
    places = {}
    stamps = []
    for number, install in installs.items():
        for path in _environments(top / install.folder, install, active):
            with suppress(OSError, ValueError):
                place = Installed(install, tree, stack.enter_context(opened_user_folder(path)))
                if stamp := place.stamp():
                    places[number] = (str(path).removeprefix(f"{top}/"), place)
                    stamps.append((number, path, stamp))
                    break
    return places, hash(tuple(stamps))


def _environments(project: Path, install: Install, active: str) -> Iterator[Path]:
    """Yield the folders that may have a project's packages, the likeliest first."""
    if language_of(install) == NODE:
        yield project / "node_modules"
    if language_of(install) != PYTHON:
        return
    yield from (project / name for name in (".venv", "venv", "env", ".conda"))
    if install.tool == "poetry":  # It names an environment by a hash of the project's path.
        mark = base64.urlsafe_b64encode(hashlib.sha256(bytes(project)).digest())[:8].decode()
        for cache in _POETRY_CACHES:
            made = (Path.home() / cache / "pypoetry/virtualenvs").glob(f"*-{mark}-py*")
            yield from sorted(made, key=os.path.getmtime, reverse=True)
    if os.path.isabs(active):
        yield Path(active)
