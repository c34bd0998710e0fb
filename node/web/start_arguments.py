"""Arguments that the routes share which start a task, a terminal or a job."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from mesh.base.errors import Usage
from node.web.route import Request

_AGREEMENTS = {"needs_yes": "may_share", "untracked": "may_send", "setup": "may_set_up"}
"""By the reason of a refusal, the argument that confirms just that."""


def with_agreements(given: Mapping[str, Any]) -> dict[str, Any]:
    """Replace the list ``agreed`` by the arguments that confirm its reasons."""
    args = dict(given)
    if not set(agreed := args.pop("agreed", ())) <= _AGREEMENTS.keys():
        raise Usage(f"agreed takes the reasons {', '.join(_AGREEMENTS)}")
    return args | {_AGREEMENTS[reason]: True for reason in agreed}


async def with_folder(request: Request, given: Mapping[str, Any]) -> dict[str, Any]:
    """Replace ``project`` by its folder as ``cwd``, so that no path comes from the caller."""
    args = dict(given)
    if (named := args.pop("project", None)) is None:
        return args
    projects = [row for row in await request.call("projects") if named in (row["key"], row["project"])]
    if len(projects) != 1:
        raise Usage(
            "several folders have this project; name one by its key" if projects else "there is no such project here",
            hint="see /api/projects",
        )
    return args | {"cwd": projects[0]["folder"]}
