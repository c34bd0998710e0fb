"""Decides which commands of a task have the internet, and lists the hosts that the others reach.

Code that an agent wrote or chose gets the internet only with ``--auto``, or after a prompt.
"""

from __future__ import annotations

from node.base.agents.catalog import task_part
from node.base.messages.tasks import TaskSpec
from node.tasks.state.task import Task
from node.tasks.state.terminal_spec import agent_of

PACKAGE_SOURCES = """
pypi.org pythonhosted.org astral.sh pytorch.org nvidia.com anaconda.org anaconda.com prefix.dev
npmjs.org npmjs.com yarnpkg.com nodejs.org jsr.io deno.land prisma.sh playwright.dev cypress.io
crates.io rust-lang.org golang.org go.dev dl.google.com maven.google.com
maven.org maven.apache.org gradle.org jitpack.io repo.spring.io clojars.org
rubygems.org packagist.org getcomposer.org nuget.org hex.pm pub.dev cocoapods.org haskell.org
cpan.org r-project.org julialang.org conan.io hashicorp.com terraform.io
github.com githubusercontent.com gitlab.com bitbucket.org
""".split()  # noqa: SIM905 - a list would fill a page
"""Domains of registries, toolchains and git dependencies. Cloud storage is missing, since anybody can receive files
there.
"""


def has_internet_unasked(spec: TaskSpec) -> bool:
    """Check for ``--auto``, or for a command or shell that is no part of a job."""
    is_plain = spec.step is None and not agent_of(spec)
    return not spec.access.offline and (is_plain or spec.access.wants_auto)


def command_has_internet(spec: TaskSpec) -> bool:
    """Check whether a task's command has the internet, as does an agent that asks before each of its commands."""
    if spec.access.offline or spec.step or not (agent := agent_of(spec)):
        return has_internet_unasked(spec)
    allowed = spec.agent.rules if spec.agent else ()
    asks = task_part(agent).asks_permissions and all(rule.startswith("Web") for rule in allowed)
    return asks or spec.access.wants_auto


def setup_has_internet(task: Task) -> bool:
    """Check whether a task's setup has the internet, as does that of a person's tree before any agent works in it."""
    spec = task.spec
    is_untouched = spec.step.shares_setup if spec.step else not (spec.agent and spec.agent.continues)
    return has_internet_unasked(spec) or (is_untouched and not task.agent_depth and not spec.access.offline)


def starts_offline(parent: Task) -> bool:
    """Check whether the tasks that a task's agent starts lack the internet. Its tools need no prompt."""
    is_at_home = parent.terminal is not None and not parent.terminal.sandboxed
    return not (is_at_home or has_internet_unasked(parent.spec))
