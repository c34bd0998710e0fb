"""The parts that one look at a job's pull requests works with."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass

from node.jobs.branch.branch import JobBranch
from node.jobs.delivery.branches import Branches
from node.jobs.delivery.find_forge import ForgeSettings
from node.jobs.delivery.forge import Forge
from node.jobs.delivery.questions import Questions
from node.jobs.service.jobs import Jobs
from node.jobs.service.runner import JobRun
from node.jobs.state.stack import Layer, Stack, link_of


@dataclass(frozen=True, slots=True)
class Look:
    """A job, its stack, and the ways to its forge under the present settings.

    Attributes:
        save: Commits the stack as it stands.
    """

    jobs: Jobs
    run: JobRun
    stack: Stack
    settings: ForgeSettings
    job_branch: JobBranch
    forge: Forge
    branches: Branches
    questions: Questions
    save: Callable[[], Awaitable[None]]

    def link(self, layer: Layer) -> str:
        """Return the address of a layer's pull request."""
        return link_of(self.stack.site, layer.number)
