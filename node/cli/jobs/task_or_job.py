"""``wait`` and ``diff``: the commands of tasks, which take the id of a job if no task has it."""

from __future__ import annotations

from node.cli.client import NodeError, call

TYPE_CHECKING = False
if TYPE_CHECKING:
    import argparse

    from node.cli.console import Console


def register(name: str, parser: argparse.ArgumentParser) -> None:
    """Declare the arguments, and ``for_job``, which returns the exit code, or None if the id is no job's either."""
    if name == "wait":
        from node.cli.tasks.wait import register as register_for_tasks
    else:
        from node.cli.tasks.results import register as register_for_tasks
    register_for_tasks(name, parser)
    parser.set_defaults(for_job=_wait if name == "wait" else _diff)


def _wait(named: str, console: Console) -> int | None:
    from node.cli.jobs.job_follow import wait_job

    return wait_job(console, named) if _is_job(named, console) else None


def _diff(named: str, console: Console) -> int | None:
    from node.cli.jobs.results import show_diff

    job, _, step = named.partition("/")
    return show_diff(console, job, step) if _is_job(job, console) else None


def _is_job(named: str, console: Console) -> bool:
    try:
        call(console.home, "job.show", {"job": named})
    except NodeError as error:
        # The job's machine is known to be away; a mistyped id stays a usage error while other machines are.
        return error.kind == "unreachable" and not error.message.startswith("no machine ")
    return True
