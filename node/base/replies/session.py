"""A session, as ``fleet --json`` prints it."""

from __future__ import annotations

from typing import Annotated, NotRequired, TypedDict

from node.base.replies.action import Action
from node.base.replies.inbox_item import InboxItem


class GitState(TypedDict, total=False):
    """A summary of `git status` in the session's folder."""

    branch: Annotated[str | None, "The current branch. Null with a detached HEAD."]
    ahead: Annotated[int | None, "The number of commits ahead of the upstream branch. Null without an upstream."]
    behind: Annotated[int | None, "The number of commits behind the upstream branch. Null without an upstream."]
    changed: Annotated[int, "The number of tracked files that differ from HEAD."]
    untracked: Annotated[int, "The number of untracked files."]
    conflicts: Annotated[int, "The number of files with merge conflicts."]
    added: Annotated[int | None, "The lines added in the `changed` files. Null if they were not counted."]
    removed: Annotated[int | None, "The lines removed from them."]
    at: Annotated[str | None, "When HiveMesh first saw these values."]


class Subagent(TypedDict):
    """An agent that the session has started as a helper."""

    id: Annotated[str, "The sub-agent's id."]
    parent: Annotated[str | None, "The id of the sub-agent that started this one."]
    depth: Annotated[int, "The nesting level, starting at 1."]
    kind: Annotated[str | None, "The type of sub-agent."]
    title: Annotated[str | None, "A short description of the sub-agent's work."]
    status: Annotated[str, "One of the values of a session's `status`."]
    since: Annotated[str | None, "When the status began."]
    doing: Annotated[str | None, "The tool call that is running."]


class Quota(TypedDict, total=False):
    """The use of a subscription's quota."""

    window: Annotated[str | None, "The period that the quota covers."]
    used_pct: Annotated[float | None, "The percentage used."]
    resets_at: Annotated[str | None, "When the quota resets."]


class HealthFinding(TypedDict):
    """A problem that a health check has found in a session."""

    check: Annotated[str, "The name of the check."]
    score: Annotated[int, "The severity. Higher is worse."]
    since: Annotated[str | None, "When the problem began."]
    text: Annotated[str, "A description of the problem."]


class Session(TypedDict, total=False):
    """A session is one conversation with an agent, or a terminal without an agent."""

    node: Annotated[str, "The id of the session's machine."]
    name: Annotated[str, "The name of the session's machine."]
    session: Annotated[str | None, "The id that the agent gave the session. Null for a terminal without a session."]
    agent: Annotated[str, "`claude`, `codex`, the name of another agent, or `shell`."]
    title: Annotated[str | None, "The session's title."]
    project: Annotated[str | None, "The project in which the session began."]
    cwd: Annotated[str | None, "The latest working directory, without account names."]
    branch: Annotated[str | None, "The git branch."]
    model: Annotated[str | None, "The model that the agent uses."]
    status: Annotated[
        str,
        "`needs_you` (a permission prompt or question is open), `your_turn`, `working`, `limited` (the quota is "
        "used up), `stuck` (busy without progress), `ended` or `unknown`.",
    ]
    since: Annotated[str | None, "When the status began."]
    status_source: Annotated[
        str | None, "The evidence for the status: `hook`, `process`, `agent`, `transcript` or `age`."
    ]
    waiting_for: Annotated[str | None, "What the agent is asking you."]
    doing: Annotated[str | None, "The tool call that is running."]
    last_words: Annotated[str | None, "The start of the agent's last message."]
    last_active: Annotated[str | None, "When the session was last active."]
    errors: Annotated[int | None, "The number of failed tool calls."]
    typing: Annotated[bool, "Somebody has just typed in the session's terminal."]
    subagents: Annotated[list[Subagent], "The session's sub-agents."]
    subagents_omitted: Annotated[int, "The number of sub-agents that did not fit in the list."]
    tokens: Annotated[dict[str, int | None], "The token counts `input`, `output`, `cache_read` and `cache_write`."]
    cost_usd: Annotated[
        float | None, "The cost computed from tokens and prices, or the agent's own figure if that is higher."
    ]
    context_pct: Annotated[float | None, "How full the model's context window is."]
    limit: Annotated[Quota | None, "The quota that the agent last reported."]
    health: Annotated[
        list[str],
        "Words for the session's condition. A halted session has `paused` or `stopped`. Problems are `died`, "
        "`retrying`, `api_error`, `conflict`, `unguarded`, `stuck`, `no_growth`, `tool_or_permission`, "
        "`transcript_deleted` and `unreadable_lines:N`. Health checks add `context`, `loop`, `errors`, `spike`, "
        "`no_edits`, `rereads` and `cache`.",
    ]
    findings: NotRequired[Annotated[list[HealthFinding], "The problems that health checks have found."]]
    task: Annotated[str | None, "The id of the task to which the session belongs."]
    parent: Annotated[str | None, "The session or task on this machine that started this session."]
    terminal: Annotated[str | None, "The id of the session's terminal."]
    terminal_name: Annotated[str | None, "The terminal's name."]
    terminal_state: Annotated[str | None, "The terminal's state, with the same values as a task's `state`."]
    attached: Annotated[int | None, "The number of viewers attached to the terminal."]
    moved_to: Annotated[str | None, "The machine to which the session has moved or is moving."]
    git: Annotated[
        GitState | None,
        "The state of the checkout. Null if git cannot read it, for delegated tasks, and for other people's sessions.",
    ]
    age_s: Annotated[int | None, "Seconds since the session's machine last reported."]
    stale: Annotated[bool, "The session's machine is unreachable."]
    actions: Annotated[
        list[Action],
        "The possible actions are `open`, `show`, `allow`, `deny`, `say`, `compact`, `move`, `role`, `diff`, "
        "`stop`, `resume`, `rename`, `restart`, `kill` and `rm`.",
    ]
    role: NotRequired[Annotated[str, "The session's mail address, such as `reviewer`."]]
    background: NotRequired[
        Annotated[bool, "The turn has ended. The status is `working` only for a command in the background."]
    ]
    has_question: NotRequired[
        Annotated[bool, "The last turn ended with a question to you, and no prompt has followed."]
    ]
    stopping: NotRequired[
        Annotated[bool, "The session is paused, but its turn or its command has not been seen to end yet."]
    ]
    cut_short: NotRequired[
        Annotated[
            str, "Why the last turn is unfinished: `limit`, `lost`, `died`, `outage`, `login`, `refusal` or `other`."
        ]
    ]
    turn_goes_on: NotRequired[Annotated[bool, "A pause or limit denies the session's calls, but cannot end its turn."]]
    guarded_again: NotRequired[
        Annotated[bool, "The session is `unguarded` for an earlier call, and the hook has checked a later one."]
    ]
    cleared_from: NotRequired[Annotated[str, "The session that `/clear` ended when it began this one."]]
    no_hooks: NotRequired[Annotated[str, "No hook reports of it: `setup` if it was open during `init`, else `silent`."]]
    sandboxed: NotRequired[Annotated[bool, "Its terminal runs in a sandbox, on a copy of the project."]]
    apply_on: NotRequired[Annotated[str, "The machine on which `apply` takes the changes of a terminal's copy."]]
    opened: NotRequired[Annotated[bool, "The session has had no turn since it was opened or resumed."]]
    overdue: NotRequired[
        Annotated[
            bool,
            "The session ended after you last ran `fleet`, and is older than `sessions.listed_h`. Only `session show`"
            " and `wait` print this field.",
        ]
    ]
    shared_by: NotRequired[Annotated[str, "The person who shares this session with you."]]
    see: NotRequired[Annotated[str, "How much of the session that person lets you see."]]


class Noticed(Session, total=False):
    """The subject of a notification: a session, some inbox items, or an announcement."""

    items: list[InboxItem]
    announced: str
    text: str


class SessionDetails(TypedDict, total=False):
    """The reply of ``session show``, without the fields that only that command prints."""

    session: str | None
    agent: str
    state: Session | None
    node: str
    name: str
    recent: object
    health: list[HealthFinding]
    health_score: int | None
