"""Declaration of ``fleet report``, which also notes when the user is present."""

from __future__ import annotations

import os

from node.base.features import Feature, Node
from node.base.operations.operation import Operation
from node.base.peers.purposes import PURPOSE_REPORT
from node.base.supervisor import Supervisor
from node.hooks.feature import HOOKS
from node.inbox.feature import INBOX
from node.limits.report.attendance_file import AttendanceFile
from node.limits.report.handlers import ReportHandler
from node.sessions.feature import CALLERS
from node.terminals.feature import KEY_GUARD


def _open(node: Node, nursery: Supervisor) -> ReportHandler:
    attendance = AttendanceFile(os.path.join(node.home.data_dir, "attendance.json"), node.replica.now_ms)
    handler = ReportHandler(node, attendance)
    node.get(HOOKS).observe(handler.observe)
    node.get(INBOX).sessions.on_answer(lambda *_: attendance.note_sign())
    node.get(CALLERS).on_presence = attendance.note_sign
    node.get(KEY_GUARD).on_key = attendance.note_key
    nursery.keep_running("the report", attendance.run)
    nursery.keep_running("the report", handler.run_looks)
    return handler


REPORT: Feature[ReportHandler] = Feature(
    "the report",
    _open,
    operations=(Operation("fleet.report", "report", agents="refused"),),
    serves={PURPOSE_REPORT: "serve"},
)
