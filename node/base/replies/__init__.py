"""The contracts of operations: each one's name, with the type of its reply.

Write ``call(home, replies.FLEET)``, and ``row: replies.Session``. Only the type checker loads the types, so they can
stand only in annotations. At run time a contract is its name, and nothing checks or copies a reply.

A type with ``total=False`` is built in several steps. Its schema still requires each field that is not ``NotRequired``.
"""

from __future__ import annotations

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any, Generic

    from typing_extensions import TypeVar

    from node.base.replies.action import *
    from node.base.replies.inbox_item import *
    from node.base.replies.job import *
    from node.base.replies.lesson import *
    from node.base.replies.machine import *
    from node.base.replies.requests import *
    from node.base.replies.session import *
    from node.base.replies.status import *
    from node.base.replies.task import *

    Reply = TypeVar("Reply", default=Any, covariant=True)
    Exact = TypeVar("Exact", default=Any)

    class Contract(Generic[Reply]):
        """The name of an operation that returns ``Reply``."""

        def __init__(self, name: str) -> None: ...

    class Wrapped(Contract[Exact]):
        """A contract that higher features wrap. It is invariant, so that no wrapper can return a wider type."""

    Name = Contract[Reply] | str
    Fields = dict[str, Any]
    """An object whose fields are not declared."""
    Changes = Fields | list[Fields]
    """The row of a change, or a list if the call has asked for several."""
    Row = Session | Task | InboxItem | Job | Any
    """A row of a mixed list. ``row["x"]`` needs a field that all four have, and ``row.get("x")`` one that any has."""
else:
    Contract = Wrapped = Name = Reply = Exact = str

FLEET: Contract[list[Session]] = Contract("fleet")
SESSION_SHOW: Contract[SessionDetails] = Contract("session.show")
SESSION_WAIT: Contract[Session] = Contract("session.wait")
INBOX: Contract[list[InboxItem]] = Contract("inbox")
TASKS: Wrapped[list[Task]] = Wrapped("tasks")
TASK: Wrapped[Task] = Wrapped("task")
RUN: Contract[Task] = Contract("run")
RUN_WITH_INPUT: Contract[Task] = Contract("run_with_input")
RUN_WITH_TTY: Contract[Task] = Contract("run_with_tty")
DELEGATE: Contract[Task] = Contract("delegate")
SAY: Contract[Task] = Contract("say")
TASK_FILES: Contract[CloneFiles] = Contract("task.files")
TASK_RETRY: Contract[Task] = Contract("task.retry")
CANCEL: Wrapped[Task | KilledTerminal] = Wrapped("cancel")
LOGS: Wrapped[Task] = Wrapped("logs")
WAIT: Wrapped[Task] = Wrapped("wait")
JOB_LIST: Contract[JobList] = Contract("job.list")
JOB_START: Contract[Job] = Contract("job.start")
JOB_SHOW: Contract[Job] = Contract("job.show")
JOB_FOLLOW: Contract[Job] = Contract("job.follow")
JOB_ORDER: Contract[Job] = Contract("job.order")
JOB_CANCEL: Contract[Job] = Contract("job.cancel")
JOB_DISCARD: Contract[Job] = Contract("job.discard")
PEERS: Wrapped[list[Peer]] = Wrapped("peers")
CONFIG_REMOTE: Contract[list[RemoteSetting]] = Contract("config.remote")
WORKERS: Contract[list[Worker]] = Contract("workers")
TASK_LIST_UNCLAIMED: Contract[Unclaimed] = Contract("task.list.unclaimed")
APPLY_INTO: Contract[CopiedWork] = Contract("apply.into")
LESSON_IMPORT_DEPARTED: Contract[list[SavedLesson]] = Contract("lesson.import.departed")
LESSON_DISTILL_MESSAGES: Contract[ProjectMessages] = Contract("lesson.distill.messages")
LESSON_IMPORT_KEEP: Contract[KeptLessons] = Contract("lesson.import.keep")
SHARE_ADD_SERVER: Contract[ServerPlan] = Contract("share.add.server")
SHARE_INDEX_BUILD_TERMS: Contract[TermsWriters] = Contract("share.index.build.terms")
SHARE_ADD_HOST_SERVER: Contract[ServerPlan] = Contract("share.add.host_server")
MACHINE_KEY_PROMOTE_DECLINE: Contract[dict[str, None]] = Contract("machine.key.promote.decline")
CONFIG_SET_LOSSES: Contract[Losses] = Contract("config.set.losses")
LESSON_MEMORY_RESTORE: Contract[RestoredNote] = Contract("lesson.memory.restore")
RULE_SUGGEST_STARTER: Contract[StarterRules] = Contract("rule.suggest.starter")
MACHINE_CLUSTER_REMOVE: Contract[RemovedCluster] = Contract("machine.cluster.remove")
MACHINE_KEY_RENEW: Contract[Renewal] = Contract("machine.key.renew")
MACHINE_KEY_ROTATE_PLAN: Contract[KeyPlan] = Contract("machine.key.rotate.plan")
SELF_METRICS: Contract[MetricsText] = Contract("self.metrics")
SHARE_INDEX_ACCEPT: Contract[AcceptedIndex] = Contract("share.index.accept")
STATUS: Wrapped[Status] = Wrapped("status")
DOCTOR: Wrapped[list[Fields]] = Wrapped("doctor")
CONFIG_SET: Wrapped[Changes] = Wrapped("config.set")
MACHINE_REMOVE: Wrapped[Fields] = Wrapped("machine.remove")
SHARE_LIST: Wrapped[list[Fields]] = Wrapped("share.list")
DASHBOARD_PHONE_REMOTE: Contract[Fields] = Contract("dashboard.phone.remote")
SHARE_REMOVE: Wrapped[Fields] = Wrapped("share.remove")
SHARE_INDEX_UNPUBLISH: Wrapped[Fields] = Wrapped("share.index.unpublish")
TERMINAL_ATTACH: Wrapped[Fields] = Wrapped("terminal.attach")
RUN_WATCH: Wrapped[None] = Wrapped("run.watch")
DIFF: Wrapped[Fields] = Wrapped("diff")
APPLY: Wrapped[Fields] = Wrapped("apply")
HIVE_LESSONS: Wrapped[list[Fields]] = Wrapped("hive.lessons")
LESSON_CONTENTS: Wrapped[list[Fields]] = Wrapped("lesson.contents")
LESSON_SHOW: Wrapped[Fields] = Wrapped("lesson.show")
HIVE_LEARN: Wrapped[Fields] = Wrapped("hive.learn")
LESSON_STATUS: Wrapped[Fields] = Wrapped("lesson.status")
LESSON_REMOVE: Wrapped[Changes] = Wrapped("lesson.remove")
