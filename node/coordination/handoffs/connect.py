"""Connects hand-overs and the steps of jobs to the mail."""

from __future__ import annotations

from node.base.features import Node
from node.base.supervisor import Supervisor
from node.coordination.handoffs.last_handoff import LastHandoffs
from node.coordination.handoffs.service import Handoffs
from node.coordination.handoffs.steps import TakenSteps
from node.coordination.handoffs.trees import Trees
from node.coordination.mail.feature import MAIL
from node.tasks.feature import TASKS


def connect(node: Node, nursery: Supervisor) -> None:
    """Begin to record the trees of the sessions that send or take one."""
    mail, trees = node.get(MAIL), Trees(node.get(TASKS).context)
    Handoffs(node, nursery, mail, trees, LastHandoffs(node.home.handoffs_dir)).connect()
    TakenSteps(node, trees).connect(mail)
