"""The state of a job's pull requests: a stack of layers, one for each stage. It is stored with the job's origin."""

from __future__ import annotations

from typing import Literal

from msgspec import Struct

Cause = Literal["ci", "review"]


class Site(Struct, frozen=True):
    """A repository on a forge, as it was when the job began.

    Attributes:
        url: The forge's address, without a final slash.
        repository: ``OWNER/NAME``.
        remote: Its name in the user's repository.
        branch: The branch that the work is to be merged into.
        address: Where a push goes, without a password; ``source`` is the same for a fetch.
    """

    kind: str
    url: str
    repository: str
    remote: str
    branch: str
    address: str = ""
    source: str = ""


class Fix(Struct, frozen=True):
    """A job that mends a pull request; it is noted before it exists.

    Attributes:
        start: The commit that it began with.
        marks: The comments or the red commit that it deals with.
    """

    job: str
    cause: Cause
    start: str
    marks: tuple[str, ...]


class Caution(Struct, frozen=True, array_like=True):
    """One line of :mod:`node.jobs.lead.cautions`; ``count`` is the number of things that it adds to its kind."""

    kind: str
    text: str
    count: int = 1


class FixResult(Struct, omit_defaults=True):
    """A fix job that has ended; ``commit`` is empty if it changed nothing, and ``answer`` has its agent's words."""

    job: str
    commit: str
    answer: str
    cautions: list[Caution] = []
    is_pushed: bool = False


class Layer(Struct, omit_defaults=True):
    """One stage with its branch and its pull request.

    Attributes:
        landings: Number of the job's merges up to its end.
        head: The commit that its branch is to have.
        pushed: The commit that its branch was last seen to have.
        under: The newest commit of the branch ``follows`` that it contains.
        onto: The base that its pull request was last given.
        state: ``passed`` if it was closed and the person lets those above go on.
        cleared: A commit that may be pushed without a question, since all of its content is on the forge.
        answers: The person's answers, by the name of their question.
        marks: Comments and red commits that have been dealt with.
        fixes: Fix jobs that have ended, by their cause.
        unchanged: Further ones, for comments that led to no change.
        results: The last of both.
        others: Commits on its branch that the job did not make, one line each.
        signed: The last head whose commits were signed, or that a person lets go without.
        unsigned: The reason why those of ``head`` could not be signed, or empty.
        ci: ``none``, ``pending``, ``green`` or ``red``; empty before the first look.
        note: A sentence for the person.
    """

    title: str
    steps: tuple[str, ...]
    landings: int
    branch: str
    head: str
    under: str
    follows: str
    pushed: str = ""
    onto: str = ""
    number: int = 0
    state: Literal["new", "open", "merged", "closed", "passed"] = "new"
    cleared: str = ""
    answers: dict[str, str] = {}
    marks: list[str] = []
    fixes: dict[Cause, int] = {}
    unchanged: int = 0
    results: list[FixResult] = []
    others: list[str] = []
    signed: str = ""
    unsigned: str = ""
    fix: Fix | None = None
    ci: str = ""
    note: str = ""


class Stack(Struct):
    """The pull requests of one job, the lowest first.

    Attributes:
        is_watched: The node pushes, polls and mends; the store finds such jobs by this field.
        fixes_usd: The cost of its fix jobs.
        stuck: The trouble that only a person can end, as of the last look; or empty.
        answers: The person's answers about a look that failed.
    """

    site: Site
    is_watched: bool = True
    layers: list[Layer] = []
    fixes_usd: float = 0
    stuck: str = ""
    answers: dict[str, str] = {}


def link_of(site: Site, number: int) -> str:
    """Return the address of a pull request; it is not taken from the forge's reply."""
    return f"{site.url}/{site.repository}/{'pulls' if site.kind == 'gitea' else 'pull'}/{number}"


def open_links(stack: Stack | None) -> list[str]:
    """List the addresses of the pull requests that are open."""
    return [link_of(stack.site, one.number) for one in stack.layers if one.state == "open"] if stack else []
