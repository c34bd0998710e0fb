"""Checks that a person has agreed to what runs before a task's command: a setup script, or installs."""

from __future__ import annotations

import os
from collections.abc import Sequence
from pathlib import Path

from mesh.base.errors import Refused, Usage
from node.base.git.snapshot import Snapshot
from node.base.messages.auto_setup import AutoSetup
from node.tasks.requester.auto_setup import decide_auto_setup
from node.tasks.requester.request import RunRequest, folder_in
from node.tasks.state.context import TaskContext


async def agree_on_setup(
    context: TaskContext, run_request: RunRequest, snapshot: Snapshot | None, folder: Path, extra_paths: Sequence[str]
) -> tuple[AutoSetup | None, tuple[str, ...]]:
    """Check the consent to a tree's setup; returns its automatic setup or None, and notes for the user."""
    if snapshot is None or run_request.cwd is None or not run_request.setup:
        if run_request.auto_setup.is_forced or run_request.auto_setup.asks_again:
            raise Usage(
                "there is nothing to set up, because no files are sent",
                hint="--auto-setup and --ask-setup need a git repository whose files go along",
            )
        return None, ()
    if snapshot.setup:
        await check_setup(context, snapshot.setup, run_request)
    start = os.fsdecode(folder_in(snapshot.repository.top, run_request.cwd))
    return await decide_auto_setup(
        context, run_request.auto_setup, run_request.node, snapshot, folder / "sent", start, extra_paths
    )


async def check_setup(context: TaskContext, setup: bytes, run_request: RunRequest) -> None:
    """Require the user's consent once per content of a setup script: it runs unasked, and the repository may be a
    fresh clone.
    """
    store = context.store
    if store.has_agreed_setup(setup):
        return
    if not run_request.setup_yes:
        hint = "read the script, then add --yes, which is needed once for each content; --no-setup skips the script"
        raise Refused(
            "this tree's setup script .hivemesh/setup would run there first, and nobody on this machine has "
            "agreed to its content yet",
            reason="setup",
            hint=hint,
        )
    await store.agree_setup(setup)
