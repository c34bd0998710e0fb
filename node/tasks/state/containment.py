"""Error boundary around one task or terminal, so that its failure never ends the node."""

from __future__ import annotations

import logging
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from mesh.base.errors import MeshError

_log = logging.getLogger(__name__)


@dataclass(slots=True)
class Failure:
    """Outcome of a contained block.

    Attributes:
        happened: The block ended with an error.
        unforeseen: Words for users if that error is a bug of ours; else empty.
    """

    happened: bool = False
    unforeseen: str = ""


@contextmanager
def contained(what: str) -> Iterator[Failure]:
    """Log any error of a block, and continue after it.

    Args:
        what: The subject in the log, such as ``task ID``.
    """
    failure = Failure()
    try:
        yield failure
    except* (OSError, MeshError) as group:
        failure.happened = True
        _log.warning("%s: %s", what, "; ".join(map(str, group.exceptions)))
    except* Exception as group:
        failure.happened, failure.unforeseen = True, report_bug(what, group)


def report_bug(what: str, error: BaseException) -> str:
    """Log an unforeseen error with its traceback, and name it for users by its class alone, since its text may hold secrets."""
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    _log.error("%s failed unexpectedly", what, exc_info=error)
    return f"an unexpected error of HiveMesh ({type(error).__name__})"
