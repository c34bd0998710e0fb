"""The part of a CI log that explains a failure. Its end often has only the output of services and of the clean-up."""

from __future__ import annotations

import re

_STEP_FAILED = re.compile(r"##\[error\]|::error[ :]|❌ +Failure")
"""The marks of GitHub's and Gitea's runners."""
_STEP_BEGINS = re.compile(r"##\[group\]Run |⭐ Run ")
_ERROR = re.compile(
    r"\b(FAIL(ED|URES?)?|ERRORS?|Traceback|not ok)\b|([Ee]rror|Exception|fatal|panic)(\[\w+\]| TS\d+)?:"
)
_GAP = "\n[...]\n"


def around_first_error(log: str, chars_max: int) -> str:
    """Cut a log to the lines around the first error of the first step that failed, and to that step's end."""
    if len(log) <= chars_max:
        return log
    start, end = 0, len(log)
    if failed := _STEP_FAILED.search(log):
        start = max((one.start() for one in _STEP_BEGINS.finditer(log, 0, failed.start())), default=0)
        end = min(end, failed.end() + chars_max // 10)
    tail = max(0, end - chars_max)
    error = _ERROR.search(log, start, end)
    first = max(0, error.start() - chars_max // 10) if error else tail
    if first >= tail:
        return log[tail:end]
    head_chars = chars_max * 6 // 10
    return log[first : first + head_chars] + _GAP + log[tail + head_chars + len(_GAP) : end]
