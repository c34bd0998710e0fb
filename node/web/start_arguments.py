"""Arguments that the routes share which start a task, a terminal or a job."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Any

import trio

from mesh.base.errors import Refused, Usage
from node.base import replies
from node.web.route import Request

_INSTALL = {"again": "ask", "yes": "yes", "no": "no"}
"""By the value of ``install``, what becomes of the clone's answer about its dependencies."""
START_FIELDS = {"project": str, "folder": str, "agreed": list, "asks": bool, "answers": dict}


async def start_arguments(request: Request) -> dict[str, Any]:
    """Turn a request's fields into the arguments of an operation; ``project`` or ``folder`` becomes ``cwd``.

    A path or a lasting answer is taken only from a person who may open a shell here anyway.
    """
    args = dict(request.args)
    for name in sorted(args.keys() & {"folder", "install"}):
        if "terminal" not in request.rights:
            raise Refused(f"only the dashboard on this machine may give the field {name}", reason="rights")
        request.operations.refuse_agents(f"the field {name}", request.pids)
    if (install := args.pop("install", None)) not in (None, *_INSTALL):
        raise Usage(f"install is one of {', '.join(_INSTALL)}")
    if "project" in args and "folder" in args:
        raise Usage("give either project or folder")
    if "project" in args:
        args["cwd"] = await _project_folder(request, args.pop("project"))
    elif "folder" in args:
        args["cwd"] = await trio.to_thread.run_sync(_typed_folder, args.pop("folder"))
    if install and "cwd" in args:
        await request.call(replies.TASK_FILES, {"cwd": args["cwd"], "install": _INSTALL[install]})
    return args | callers_limit(request)


def callers_limit(request: Request) -> dict[str, bool]:
    """Return the argument that keeps ignored files and lasting answers from a caller that cannot read files here."""
    return {"limited": "terminal" not in request.rights}


def _typed_folder(typed: str) -> str:
    folder = os.path.expanduser(typed)
    if not (os.path.isabs(folder) and os.path.isdir(folder)):
        raise Usage("there is no such folder on this machine", hint="give its whole path, such as ~/src/shop")
    real = Path(folder).resolve()
    if not any(os.path.exists(one / ".git") for one in (real, *real.parents)):  # No file would go along.
        raise Usage("this folder is in no git repository")
    return str(real)


async def _project_folder(request: Request, named: str) -> str:
    projects = [row for row in await request.call("projects") if named in (row["key"], row["project"])]
    if len(projects) != 1:
        raise Usage(
            "several folders have this project; name one by its key" if projects else "there is no such project here",
            hint="see /api/projects",
        )
    return str(projects[0]["folder"])
