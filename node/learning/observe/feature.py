"""Declaration of the observer, which tells the hive what happens in sessions and tasks."""

from __future__ import annotations

from functools import partial

from mesh.base.clock import read_clock
from node.base.features import Feature, Node
from node.base.projects.clones import note_clones
from node.base.supervisor import Supervisor
from node.hooks.feature import HOOKS
from node.inbox.feature import INBOX
from node.learning.feature import HIVE
from node.learning.observe.observer import Observer
from node.learning.observe.task_ends import TaskEnds
from node.sessions.feature import WATCHER
from node.tasks.feature import TASKS


def _open(node: Node, nursery: Supervisor) -> Observer:
    curator, sessions = node.get(HIVE), node.get(INBOX).sessions
    observer = Observer(curator, node.get(WATCHER), read_clock)
    observer.gate_dir = node.home.gate_dir
    ends = TaskEnds(observer, curator, node.get(TASKS), node.journal)
    observer.task_repository, observer.note_clones = ends.repository_of, partial(note_clones, node.home.gate_dir)
    nursery.keep_running("learning", observer.run)
    nursery.keep_running("learning", ends.run, read_clock().wall_ms)
    node.get(HOOKS).observe(observer.observe)
    sessions.on_answer(observer.answered)
    sessions.on_automatic(observer.answered_automatically)
    return observer


OBSERVER: Feature[Observer] = Feature("learning", _open)
