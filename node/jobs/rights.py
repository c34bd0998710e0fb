"""The right of another own machine to give commands to the jobs of this one, by a plan or a profile."""

from __future__ import annotations

from mesh.base.ports import Member
from node.base.config.policy_rules import NO_CAPS
from node.base.features import Node
from node.base.messages.tasks import KIND_RUN, TaskSpec
from node.base.peers.rights import SPEAK, may
from node.tasks.feature import TASKS
from node.tasks.policy import Allow, decide


def may_give_commands(node: Node, sender: Member) -> bool:
    """Return whether a machine can have commands run here anyway: by the policy, without limits, or through
    sessions.
    """
    me, context = node.replica.me, node.get(TASKS).context
    if may(SPEAK, me, sender, node.live.rights()):
        return True
    spec = TaskSpec(KIND_RUN, (), "", None, None, context.settings.timeout_s)
    verdict = decide(context.settings, me, sender, spec, sandbox=context.sandbox != "none")
    return isinstance(verdict, Allow) and verdict.caps == NO_CAPS
