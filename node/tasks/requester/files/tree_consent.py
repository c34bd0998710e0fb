"""Checks that a person has agreed to a tree: to its untracked files, its setup script, and another person's machine."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable
from pathlib import Path

from mesh.base.ports import Member
from node.base.git.snapshot import Snapshot
from node.base.git.untracked import Declined
from node.base.operations.questions import Answers, Question
from node.base.peers.machine_names import title
from node.base.system.remove import remove_folder
from node.tasks.requester.files.clone_answer import edit_answer, on_declined
from node.tasks.requester.files.file_consent import FileConsent
from node.tasks.state.context import TaskContext


async def agreed_snapshot(consent: FileConsent, sent: Path, take: Callable[..., Awaitable[Snapshot]]) -> Snapshot:
    """Take a snapshot by calling ``take``, and repeat that without the files that the user declines meanwhile."""
    answers = consent.answers
    while True:
        withheld = consent.list_declined()
        try:
            return await take(yes=consent.yes, declined=withheld, choose=consent.choose_tree, answers=answers)
        except Declined as declined:
            if set(declined.paths) <= {*withheld, *consent.named} or not answers.may_store:
                raise
            async with edit_answer(consent.context, consent.repository) as answer:
                answer.declined += declined.paths
            await answers.tell(await on_declined(consent.context, consent.repository, declined.paths))
            await remove_folder(sent)


async def check_setup(context: TaskContext, setup: bytes, answers: Answers, *, yes: bool) -> None:
    """Require approval once for each version of a setup script, since it runs automatically, also in a new clone."""
    if not setup or context.store.has_agreed_setup(setup):
        return
    message = (
        "this tree's setup script .hivemesh/setup would run there first, and nobody on this machine has "
        "agreed to its content yet"
    )
    hint = "read the script, then add --yes, which is needed once for each content; --no-setup skips the script"
    if not yes:
        answers.confirm(Question(message, "Run it?", reason="setup", hint=hint, about=[setup.hex()]))
    await context.store.agree_setup(setup)


def confirm_other_owners(workers: Iterable[Member], answers: Answers, hint: str) -> None:
    """Require confirmation before files are sent to another person's machine."""
    others = dict.fromkeys(f"{title(worker)} belongs to {worker.owner_name}" for worker in workers if not worker.mine)
    if others:
        message = f"{', '.join(others)}, and this would send your files there."
        answers.confirm(Question(message, "Send it?", reason="needs_yes", hint=hint, about=[message]))
