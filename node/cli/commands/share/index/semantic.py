"""``share index semantic``: installs, shows and removes the models that rank quotes by meaning."""

from __future__ import annotations

import argparse
import os
from pathlib import Path
from typing import TYPE_CHECKING

from mesh.base.errors import MeshError, Usage
from mesh.base.printable import size
from node.base.home.lock import make_home
from node.cli.commands.share.index.build import open_progress
from node.cli.console import Console, shown

if TYPE_CHECKING:
    from query.semantic.model_files import ModelFile

_WAITING = "waiting for another process that indexes a project"


def add_to(inner: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    """Declare ``share index semantic`` and its arguments."""
    parser = inner.add_parser("semantic")
    actions = parser.add_subparsers(required=True)
    install = actions.add_parser("install")
    install.add_argument(
        "folder",
        metavar="FOLDER",
        nargs="?",
        help="take the models from here; default: from $HF_ENDPOINT or huggingface.co",
    )
    install.set_defaults(act=_install)
    actions.add_parser("status").set_defaults(act=_status)
    actions.add_parser("remove").set_defaults(act=_remove)


def _install(arguments: argparse.Namespace, console: Console) -> int:
    from query.indexing.project_files import ProjectFiles, indexed_projects
    from query.semantic.extra import refresh_vectors
    from query.semantic.install import find_in, missing_files, store
    from query.semantic.libraries import import_libraries

    index_dir, folder = console.home.index_dir, arguments.folder
    if folder is not None and not os.path.isdir(folder):
        raise Usage(f"{shown(folder)} is not a folder", hint="to download the models, leave it out")
    import_libraries()
    if missing := missing_files(index_dir):
        contents = (
            _download(console, missing) if folder is None else {file: find_in(Path(folder), file) for file in missing}
        )
        make_home(console.home)
        store(index_dir, contents)
        console.note("a running `share index serve` or `share index stdio` uses the models after a restart")
    for project in indexed_projects(index_dir):
        lock = ProjectFiles(index_dir, project).open_lock(lambda: console.note(_WAITING))
        with lock, open_progress(console, f"vectors of {shown(project)}", "quotes") as progress:
            warning = refresh_vectors(index_dir, project, progress)
        if warning:
            console.warn(f"warning: {shown(warning)}")
    return 0 if _show_status(console) else 1


def _download(console: Console, files: list[ModelFile]) -> dict[ModelFile, bytes]:
    from query.semantic.install import download, hub_of
    from query.semantic.model_files import models_dir

    hub = hub_of(console.environ)
    console.warn(f"From {hub}, under the licence Apache-2.0:")
    for file in files:
        console.warn(f"  {size(file.source.size):>5}B  {file.repository}: {file.source.path}")
    console.warn(
        f"{size(sum(file.stored.size for file in files))}B are kept in {shown(models_dir(console.home.index_dir))}."
    )
    console.confirm(
        f"Download {size(sum(file.source.size for file in files))}B from {hub}?",
        "nothing was downloaded",
        reason="needs_yes",
    )
    contents = {}
    for file in files:
        with open_progress(console, file.source.path, "MB") as progress:
            contents[file] = download(hub, file, progress)
    return contents


def _status(arguments: argparse.Namespace, console: Console) -> int:
    _show_status(console)
    return 0


def _show_status(console: Console) -> bool:
    """Print the state of the models and of each index, and return whether all is ready."""
    from query.indexing.project_files import indexed_projects
    from query.semantic.model_files import FILES, INSTALL_HINT, is_installed, models_dir
    from query.semantic.models import Models
    from query.semantic.vectors import has_vectors

    index_dir = console.home.index_dir
    state, problem, hint = "on" if is_installed(index_dir) else "off", None, INSTALL_HINT
    if state == "on":
        try:
            Models(index_dir)
        except MeshError as error:
            state, problem, hint = "broken", error.message, error.hint
    projects = {project: has_vectors(index_dir, project) for project in indexed_projects(index_dir)}
    models = list(dict.fromkeys(file.repository for file in FILES.values()))
    is_ready = state == "on" and all(projects.values())
    if console.as_json:
        console.json(
            {
                "state": state,
                "problem": problem,
                "folder": str(models_dir(index_dir)),
                "models": models,
                "vectors": projects,
            }
        )
        return is_ready
    console.text(f"ranking by meaning is {state}" + (f": {shown(problem)}" if problem else ""))
    if state == "on":
        console.text(f"models: {', '.join(models)}")
        for project, is_complete in projects.items():
            console.text(
                f"  {shown(project)}: {'ready' if is_complete else 'vectors incomplete, so ranked by words only'}"
            )
    if not is_ready:
        console.flush()
        console.note(hint)
    return is_ready


def _remove(arguments: argparse.Namespace, console: Console) -> int:
    from query.indexing.project_files import ProjectFiles, indexed_projects
    from query.semantic.install import remove_models
    from query.semantic.model_files import is_installed
    from query.semantic.vectors import remove_vectors, vectors_path

    index_dir = console.home.index_dir
    was_installed = is_installed(index_dir)
    remove_models(index_dir)
    for project in sorted(
        {*indexed_projects(index_dir), *(path.stem for path in index_dir.glob(vectors_path(index_dir, "*").name))}
    ):
        with ProjectFiles(index_dir, project).open_lock(lambda: console.note(_WAITING)):
            remove_vectors(index_dir, project)
    return console.show_line(
        {"removed": was_installed}, "removed the models and all vectors" if was_installed else "no models are installed"
    )
