"""A forge: the few things that are asked of GitHub and Gitea. Nothing here can merge, approve or close a
pull request.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import ClassVar, NamedTuple, TypeVar
from urllib.parse import quote

import msgspec
import trio

from hive.redaction.redact import redact_secrets
from mesh.base.errors import MeshError, PeerFault, Refused, Unreachable
from mesh.base.printable import one_line
from node.jobs.delivery.ci_log import around_first_error
from node.jobs.delivery.find_forge import ForgeSettings, check_named, split_address
from node.jobs.delivery.replies import (
    Complaint,
    Permission,
    Pull,
    Remark,
    Repository,
    Run,
    Runs,
    Statuses,
    parse_reply_untrusted,
)
from node.jobs.delivery.transports import Gh, Http
from node.jobs.state.stack import Site

PAGE = 50
PAGES_MAX = 10
"""Pages of one list that are read; later entries are not seen."""
REVIEWS_MAX = 30
"""Newest reviews of Gitea whose comments on lines are read, since each takes a request."""
LOGS_MAX = 3
"""Red checks whose words are read."""
LOG_CHARS_MAX = 16_384
CONTEXT = "hivemesh/verifier"
"""Name of the commit status that ``job pr comment`` sets; it does not count as CI."""
STOPPED = frozenset({"cancelled", "stale", "action_required"})
"""States of a check that has ended without a verdict, which only a person can change."""
GITEA_DRAFT = "WIP: "
"""Start of a title by which Gitea knows a draft."""
_MOVED = "if it has moved, give the remote its new address: git remote set-url"
_RED = frozenset({"failure", "error", "timed_out", "startup_failure"})
_GREEN = frozenset({"success", "neutral", "skipped", "warning"})
_BOT = re.compile(r"(?i)\[bot\]$|(^|[-_.])bot([-_.]|$)")
_LOGIN = re.compile(r"\w[\w.-]{0,99}", re.ASCII)
_Value = TypeVar("_Value")
_Row = TypeVar("_Row")


class Check(NamedTuple):
    """One check of a commit; ``run`` is the number of its log, or 0."""

    name: str
    state: str
    words: str = ""
    run: int = 0


class Comment(NamedTuple):
    """A text on a pull request; ``author`` is empty unless a person wrote it."""

    mark: str
    author: str
    text: str
    path: str = ""
    line: int | None = None


class Denied(Refused):
    """The forge answered with an error; ``said`` has its own words, which only the person gets."""

    def __init__(self, site: Site, status: int, reply: bytes = b"") -> None:
        login = "see gh auth status" if site.kind == "github" else "check the token in forge.token_file, and its rights"
        super().__init__(
            f"{site.url} answered with status {status} for {site.repository}",
            reason="forge",
            hint=login if status in (401, 403, 404) else _MOVED * (status < 400),
        )
        self.status, self.said = status, ""
        with suppress(PeerFault):
            self.said = one_line(redact_secrets(parse_reply_untrusted(reply, Complaint).message[:2_000]), 400)


def red_checks(checks: list[Check]) -> list[Check]:
    """Return the checks that have failed."""
    return [one for one in checks if one.state in _RED]


def verdict_of(checks: list[Check]) -> str:
    """Sum up checks as ``none``, ``pending``, ``red``, ``stopped`` or ``green``; red waits for the others, so that one
    fix gets all failures.
    """
    states = {one.state for one in checks}
    if not states:
        return "none"
    if states - _RED - _GREEN - STOPPED:
        return "pending"
    return "red" if states & _RED else "stopped" if states & STOPPED else "green"


class Forge:
    """A forge, by default with GitHub's routes. Every method raises a ``MeshError`` at an unexpected answer."""

    page_word: ClassVar[str] = "per_page"

    def __init__(self, site: Site, transport: Gh | Http) -> None:
        self._site, self._transport = site, transport

    async def check(self) -> list[str]:
        """Check that the person is logged in and may push; returns the reasons to doubt that they mean this remote."""
        found = await self._get("", Repository)
        # gh follows the redirect, but a pull request would be neither found nor opened.
        if found.full_name.lower() != self._site.repository.lower():
            raise Refused(f"{self._site.repository} has another name on {self._site.url}", reason="moved", hint=_MOVED)
        if found.archived or not found.permissions.push:
            raise Refused(
                f"your account on {self._site.url} may not push to {self._site.repository}",
                reason="no_push",
                hint="ask for write access, or use --deliver local",
            )
        doubts, host = [], split_address(self._site.address)[1]
        if found.fork:
            doubts.append(f"{self._site.repository} is a fork, and the pull requests go into it, not into its parent")
        # A name without a dot, or one such as github.com-work, is an alias of ssh.
        own = [name for _, name, _, _ in map(split_address, (f"{self._site.url}/x", found.ssh_url)) if name]
        if "." in host and not any(host.startswith(name) or host.endswith(f".{name}") for name in own):
            doubts.append(f"the branches go to {host}, but the pull requests to {self._site.url} (forge.url)")
        return doubts

    async def find(self, branch: str) -> Pull | None:
        """Return the newest pull request of a branch of the repository itself; a fork's may have the same name."""
        head = quote(f"{self._site.repository.partition('/')[0]}:{branch}", safe="")
        for page in range(1, PAGES_MAX + 1):
            pulls = await self._get(f"/pulls?state=all&head={head}&{self.page_word}={PAGE}&page={page}", list[Pull])
            own = [
                one
                for one in pulls
                if branch in (one.head.ref, one.head.label)
                and one.head.repo
                and one.base.repo
                and one.head.repo.id == one.base.repo.id
            ]
            if own or len(pulls) < PAGE:
                return max(own, key=lambda one: one.number, default=None)
        return None

    async def open(self, branch: str, base: str, title: str, body: str, *, is_draft: bool = False) -> Pull:
        """Open the pull request of a branch, unless it has one; one that was merged into another base does
        not count.
        """
        if (found := await self.find(branch)) and (not found.merged_at or found.base.ref == base):
            return found
        fields: dict[str, object] = {"head": branch, "base": base, "title": title, "body": body}
        if is_draft:
            fields |= {"title": GITEA_DRAFT + title} if self._site.kind == "gitea" else {"draft": True}
        return parse_reply_untrusted(await self._send("POST", "/pulls", fields), Pull)

    async def pull(self, number: int) -> Pull:
        """Read a pull request."""
        return await self._get(f"/pulls/{number}", Pull)

    async def retarget(self, number: int, base: str) -> None:
        """Give a pull request another base."""
        await self._send("PATCH", f"/pulls/{number}", {"base": base})

    async def post(self, number: int, text: str) -> None:
        """Add a comment to a pull request."""
        await self._send("POST", f"/issues/{number}/comments", {"body": text})

    async def set_status(self, commit: str, state: str, words: str) -> None:
        """Give a commit the node's own status."""
        await self._send("POST", f"/statuses/{commit}", {"state": state, "context": CONTEXT, "description": words})

    async def checks(self, commit: str) -> list[Check]:
        """List the checks of a commit."""
        statuses = await self._list(f"/commits/{commit}/status?", Statuses, lambda page: page.statuses)
        others = [one for one in statuses if one.context != CONTEXT]
        return [Check(one.context, one.state or one.status, one.description or "") for one in others]

    async def failures(self, commit: str, checks: list[Check]) -> list[Check]:
        """Return the first red checks, with their logs around the first error where the forge has them."""
        found = []
        for one in red_checks(checks)[:LOGS_MAX]:
            log = ""
            with suppress(MeshError):
                if run := one.run or await self._run_of(commit, one.name):
                    whole = (await self._send("GET", f"/actions/jobs/{run}/logs")).decode("utf-8", "replace")
                    log = await trio.to_thread.run_sync(around_first_error, whole, LOG_CHARS_MAX)
            found.append(one._replace(words=f"{one.words}\n{log}".strip()))
        return found

    async def comments(self, number: int) -> list[Comment]:
        """List the comments, the reviews that do not approve, and the comments on lines."""
        reviews = [one for one in await self._remarks(f"/pulls/{number}/reviews") if one.state != "PENDING"]
        asking = [
            one for one in reviews if one.state in ("COMMENT", "COMMENTED", "REQUEST_CHANGES", "CHANGES_REQUESTED")
        ]
        kinds = {
            "c": await self._remarks(f"/issues/{number}/comments"),
            "r": asking,
            "l": await self._on_lines(number, reviews),
        }
        return [
            Comment(f"{kind}{one.id}", _person(one), one.body, one.path, self._line_of(one))
            for kind, remarks in kinds.items()
            for one in remarks
            if one.body
        ]

    async def may_write(self, author: str) -> bool | None:
        """Tell whether an account may write to the repository now; None if the forge does not say that to
        this login.
        """
        try:
            return (await self._get(f"/collaborators/{author}/permission", Permission)).permission in (
                "write",
                "admin",
                "owner",
            )
        except Denied as denied:
            if denied.status == 404:
                return False
            if denied.status == 403:
                return None
            raise

    async def _on_lines(self, number: int, reviews: list[Remark]) -> list[Remark]:
        return await self._remarks(f"/pulls/{number}/comments")

    def _line_of(self, remark: Remark) -> int | None:
        return remark.line or remark.original_line

    async def _run_of(self, commit: str, name: str) -> int:
        return 0

    async def _list(self, path: str, kind: type[_Value], part: Callable[[_Value], list[_Row] | None]) -> list[_Row]:
        """Read the pages of a list; ``path`` ends where a parameter can follow."""
        found: list[_Row] = []
        for page in range(1, PAGES_MAX + 1):
            more = part(await self._get(f"{path}{self.page_word}={PAGE}&page={page}", kind)) or []
            found += more
            if len(more) < PAGE:
                break
        return found

    async def _remarks(self, path: str) -> list[Remark]:
        found: dict[int, Remark] = {}
        for page in range(1, PAGES_MAX + 1):
            remarks, known = await self._get(f"{path}?{self.page_word}={PAGE}&page={page}", list[Remark]), len(found)
            found |= {one.id: one for one in remarks[: PAGE * PAGES_MAX]}
            if len(remarks) != PAGE or len(found) == known:  # Gitea sends some lists whole, whatever the page.
                break
        return list(found.values())

    async def _get(self, path: str, kind: type[_Value]) -> _Value:
        return parse_reply_untrusted(await self._send("GET", path), kind)

    async def _send(self, method: str, path: str, body: Mapping[str, object] | None = None) -> bytes:
        status, reply = await self._transport.request(
            method, f"repos/{self._site.repository}{path}", None if body is None else msgspec.json.encode(body)
        )
        if status == 429:
            raise Unreachable(
                f"your account has reached the rate limit of {self._site.url}",
                hint="it ends by itself; a larger forge.poll_s makes fewer requests",
            )
        if status >= 500:
            raise PeerFault(f"{self._site.url} answered with status {status}")
        if not 200 <= status < 300:
            raise Denied(self._site, status, reply)
        return reply


class GitHub(Forge):
    """GitHub, which has check runs beside statuses."""

    async def checks(self, commit: str) -> list[Check]:
        """List the statuses of a commit, and its newest check run for each name, workflow and event, as
        ``gh pr checks`` does: the forge also lists those of a workflow's earlier runs.
        """
        found = await super().checks(commit)
        runs = await self._list(f"/commits/{commit}/check-runs?", Runs, lambda page: page.check_runs)
        workflows = await self._workflows(commit) if len({one.name for one in runs}) < len(runs) else {}
        newest: dict[object, Run] = {}
        for one in sorted(runs, key=lambda one: one.id):
            suite = one.check_suite.id if one.check_suite else 0
            newest[one.name, workflows.get(suite, suite)] = one
        for one in newest.values():
            words = "\n".join(filter(None, (one.output.title, one.output.summary))) if one.output else ""
            found.append(Check(one.name, one.conclusion or "pending", words, one.id))
        return found

    async def _workflows(self, commit: str) -> dict[int, tuple[int, str]]:
        """Read workflow and event of a commit's check suites; none if the login may not read Actions."""
        with suppress(Denied):
            runs = await self._list(f"/actions/runs?head_sha={commit}&", Runs, lambda page: page.workflow_runs)
            return {one.check_suite_id: (one.workflow_id, one.event) for one in runs}
        return {}


class Gitea(Forge):
    """Gitea, which lists comments on lines by their review."""

    page_word = "limit"

    async def _on_lines(self, number: int, reviews: list[Remark]) -> list[Remark]:
        newest = [one for one in reviews if one.comments_count][-REVIEWS_MAX:]
        return [
            one
            for review in newest
            for one in (await self._get(f"/pulls/{number}/reviews/{review.id}/comments", list[Remark]))[:PAGE]
        ]

    def _line_of(self, remark: Remark) -> int | None:
        return remark.position or None

    async def _run_of(self, commit: str, name: str) -> int:
        jobs = (await self._get(f"/actions/jobs?status=failure&limit={PAGE}", Runs)).jobs or []
        return max((one.id for one in jobs if one.head_sha == commit and f"/ {one.name} (" in name), default=0)


def open_forge(site: Site, settings: ForgeSettings, environment: Mapping[str, str]) -> Forge:
    """Return the forge of a site; raises Refused if the settings no longer name it."""
    check_named(site, settings)
    return (
        Gitea(site, Http(site.url, settings.token_file))
        if site.kind == "gitea"
        else GitHub(site, Gh(site.url, environment))
    )


def _person(remark: Remark) -> str:
    user = remark.user
    is_person = user is not None and user.type == "User" and user.id > 0 and not remark.performed_via_github_app
    return user.login if user and is_person and _LOGIN.fullmatch(user.login) and not _BOT.search(user.login) else ""
