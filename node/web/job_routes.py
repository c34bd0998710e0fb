"""Routes of jobs. Steering one speaks for the user, so all but ``cancel`` need a page's rights."""

from __future__ import annotations

from functools import partial
from typing import Any

from mesh.base.errors import Refused, Usage
from node.base import replies
from node.web.route import Request, Route, get, pass_on, post
from node.web.start_routes import START_FIELDS, start_arguments

_ORDERS = {
    "approve": ("Approve a plan; `digest` is the hash of the version that you read.", ("digest",)),
    "reject": ("Reject the plan that awaits approval.", ()),
    "changes": ("Send the plan back to the planner with a note.", ("text",)),
    "back": ("Return to the job's previous approval.", ()),
    "rethink": ("Restart the job's design.", ()),
    "say": ("Send a message to the job's lead agent or a step.", ("text",)),
    "ask": ("Ask the lead agent of a finished job a question; the job's `reply` gets the answer.", ("text",)),
    "more": ("Give a finished job more work.", ("text",)),
    "retry": ("Give stopped steps another attempt.", ()),
    "override": ("Waive a step's failed check or review.", ("step",)),
    "pause": ("Pause a job or step once its agents finish their turns.", ()),
    "resume": ("Resume a paused or halted job or step.", ()),
    "refresh": ("Merge the job's newest work into a step.", ("step",)),
    "finish": ("Finish the started steps, and drop the others.", ()),
    "promote": ("Have an agent plan the rest of a job that began as one step.", ()),
}
"""Summary and required fields of each order."""


async def _order(verb: str, request: Request) -> object:
    return await request.call(replies.JOB_ORDER, {**request.args, "verb": verb})


async def _start(request: Request) -> object:
    args = await start_arguments(request)
    if "cwd" not in args:
        raise Usage("a job needs project or folder")
    return await request.call(replies.JOB_START, args)


async def _name_command(request: Request) -> object:
    """Store a command for the repository of a job that waits for one; only on the job's own machine."""
    if request.args["key"] not in ("check", "setup"):
        raise Usage("key is check or setup")
    if not request.args["text"].strip():
        raise Usage("the command is empty")
    job: Any = await request.call("job.show", {"job": request.args["job"]})
    status = await request.call(replies.STATUS)
    if job["node"] != status["node"]["id"] or not job["repository"]:
        raise Refused(f"name it on {job['name']}, which has the job's repository", reason="local_only")
    if "profile_wait" not in job:
        raise Refused("this job waits for no command any more", reason="changed")
    edit = {"cwd": job["repository"], "key": request.args["key"], "value": request.args["text"]}
    found = await request.call("job.profile.edit", edit | {"anyway": request.args.get("anyway", False)})
    return {"stored": found["stored"], "checked": found["checked"]}


async def _listed(request: Request) -> object:
    return (await request.call(replies.JOB_LIST, request.args))["jobs"]


def job_routes() -> list[Route]:
    """Return their part of the table."""
    one = "/api/jobs/{job}"
    fields = {"step": str, "text": str}
    return [
        get(
            "/api/jobs",
            "read",
            _listed,
            "The jobs of all your reachable machines, newest first.",
            {"all": bool, "state": str},
            reply="Job[]",
        ),
        post(
            "/api/jobs",
            "always",
            _start,
            "Start a job from a goal.",
            {"text": str, "budget_usd": float, **START_FIELDS},
            ("text",),
            "Job",
            201,
        ),
        get(one, "read", pass_on("job.show"), "One job, with the checks and findings of its steps.", reply="Job"),
        get(
            f"{one}/documents/{{document}}",
            "read",
            pass_on("job.show"),
            "A job's plan, spec or report.",
            reply="Document",
        ),
        get(
            f"{one}/diff",
            "read",
            pass_on("job.diff"),
            "The changes of a job or a step.",
            {"step": str},
            reply="JobDiff",
        ),
        get(f"{one}/prs", "read", pass_on("job.pr.list"), "The pull requests of a job."),
        post(f"{one}/cancel", "work", pass_on("job.cancel"), "Cancel a job or a step.", fields, reply="Job"),
        *(
            post(f"{one}/{verb}", "always", partial(_order, verb), summary, fields | {"digest": str}, needed, "Job")
            for verb, (summary, needed) in _ORDERS.items()
        ),
        post(
            f"{one}/command",
            "terminal",
            _name_command,
            "Name the `check` or `setup` of a waiting job's repository. It is stored if it passes, or `anyway`.",
            {"key": str, "text": str, "anyway": bool},
            ("key", "text"),
            is_long=True,
        ),
        post(
            f"{one}/accept",
            "always",
            pass_on("job.accept", limited=True),
            "Merge a ready job into its branch.",
            {"into": str, "yes_executes": bool, "no_check": bool, "update": bool, "updated": str, "wait_s": int}
            | {"answers": dict},
            is_long=True,
        ),
        post(
            f"{one}/discard",
            "always",
            pass_on("job.discard"),
            "End a job and drop its work.",
            {"text": str},
            reply="Job",
        ),
    ]
