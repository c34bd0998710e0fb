"""Error classes of the whole product: one base class, its families, and a table of exit and HTTP codes.

An error's message is shown to the user: one line with what is wrong. Its ``hint`` contains what to do next.
Packages subclass the families. A programming mistake is an assertion, never one of these errors.

Every command loads this module first, so it imports nothing: ``dataclasses`` alone would add half of the start-up time
of the whole command line.
"""

from __future__ import annotations

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any, ClassVar

NOT_FOUND = "not_found"
"""Reason of an error: nothing has this name or id."""
AMBIGUOUS = "ambiguous"
"""Reason of an error: several things have this name, or an id with this start."""
BAD_NAME = "bad_name"
"""Reason of an error: the text cannot be the name or id of such a thing."""


class MeshError(Exception):
    """Base class of every error the product raises on purpose.

    Args:
        message: One line for the user, without secrets.
        hint: The next step for the user, or empty.
        reason: A stable code, or empty. Code and scripts decide by this or the class, never by the message.
    """

    kind: ClassVar[str] = "failed"
    question: Any = None
    """The question, as JSON values, whose answer would lift the error."""
    facts = ""
    """The hash of what that question is about."""

    def __init__(self, message: str, *, hint: str = "", reason: str = "") -> None:
        super().__init__(message)
        self.reason = reason
        self.message = message
        self.hint = hint

    @property
    def message_and_hint(self) -> str:
        """Both in one line, for a place that shows only one text."""
        return "; ".join(filter(None, (self.message, self.hint)))

    @property
    def cause(self) -> str:
        """One word for a reply or a record: the reason of a refusal, and the kind of any other error."""
        if isinstance(self, Refused):
            return self.reason
        return self.kind


class OurFault(MeshError):
    """This machine cannot do what was asked: the disk, a system limit or a broken installation prevents it."""

    kind = "our_fault"


class PortTaken(OurFault):
    """The port is in use by another program."""

    kind = "port_taken"

    def __init__(self, message: str, *, port: int = 0, hint: str = "") -> None:
        super().__init__(message, hint=hint)
        self.port = port


class PeerFault(MeshError):
    """The peer broke the protocol. At most its own connection is closed."""

    kind = "peer_fault"


class Unreachable(MeshError):
    """A machine cannot be reached now.

    Args:
        node: Id of the machine to which a link is missing; a command's hint then says why.
    """

    kind = "unreachable"

    def __init__(self, message: str, *, hint: str = "", node: bytes = b"", reason: str = "") -> None:
        super().__init__(message, hint=hint, reason=reason)
        self.node = node


class Refused(MeshError):
    """A policy, a user or a limit does not allow the request.

    Args:
        reason: A stable code for scripts (``expired``, ``policy``, ``limit``, ...).
    """

    kind = "refused"

    def __init__(self, message: str, *, reason: str = "refused", hint: str = "") -> None:
        super().__init__(message, hint=hint, reason=reason)


class Damaged(MeshError):
    """A file on this machine is damaged, or has unexpected content.

    Args:
        path: The file, as it is shown to the user.
    """

    kind = "damaged"

    def __init__(self, message: str, *, path: str, hint: str = "") -> None:
        super().__init__(message, hint=hint)
        self.path = path


class Usage(MeshError):
    """The user passed an unknown command or invalid arguments."""

    kind = "usage"


class NotRunning(MeshError):
    """No node is running in this home directory."""

    kind = "not_running"


class Outside:
    """The codes that report an error family outside the process: exit status and HTTP status."""

    __slots__ = ("exit_code", "http_status")

    def __init__(self, exit_code: int, http_status: int) -> None:
        self.exit_code = exit_code
        self.http_status = http_status


EXIT_OF_RUN_FAULT = 125
"""Exit status of ``run``, ``delegate``, ``wait`` and ``logs --follow`` for an error of hivemesh, not of the command."""

OUTSIDE: dict[type[MeshError], Outside] = {
    OurFault: Outside(1, 500),
    PeerFault: Outside(1, 502),
    Damaged: Outside(1, 500),
    Usage: Outside(2, 400),
    NotRunning: Outside(3, 503),
    Unreachable: Outside(4, 504),
    Refused: Outside(5, 403),
    MeshError: Outside(1, 500),
}


def outside(error: MeshError) -> Outside:
    """Look up an error's exit status and HTTP status by its nearest family.

    Args:
        error: Any :class:`MeshError`.

    Returns:
        The family's row of ``OUTSIDE``.
    """
    for family in type(error).__mro__:
        if family in OUTSIDE:
            return OUTSIDE[family]
    raise AssertionError("the table of codes has a row for MeshError, the base of all errors")


def mesh_error_in(error: BaseException) -> MeshError | None:
    """Find the :class:`MeshError` in an exception or exception group.

    Args:
        error: Anything caught.

    Returns:
        The first :class:`MeshError`, if every exception of the group is one. Else None: another error happened too,
        and must not be hidden.
    """
    if isinstance(error, MeshError):
        return error
    if not isinstance(error, BaseExceptionGroup):
        return None
    found = [mesh_error_in(leaf) for leaf in error.exceptions]
    return found[0] if all(found) else None


def write_fault(
    place: object, error: OSError, *, hint: str = "check the folder's permissions and the disk"
) -> OurFault:
    """Build the error for a file or folder that cannot be written."""
    return OurFault(f"{place} cannot be written: {error.strerror}", hint=hint)


def explained(error: MeshError) -> str:
    """Format an error with its hint as one line."""
    return f"{error.message}; {error.hint}" if error.hint else error.message
