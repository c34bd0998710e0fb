"""The JSON of the main commands, beyond the objects of ``node.base.replies``.

docs/reference/json.md is made from these types, and tests/features/cli/test_replies.py checks real replies against
them. A field whose name and type say all has no sentence.
"""

from functools import cache
from itertools import count
from typing import Annotated, Any, NotRequired, TypedDict

from node.base.replies.inbox_item import InboxItem
from node.base.replies.session import HealthFinding, Session

_numbers = count()


@cache  # From Python 3.14 on, each subclass evaluates the annotations of its base again.
def shape(**fields: Any) -> Any:
    """Declare an object that needs no name."""
    return TypedDict(f"Shape{next(_numbers)}", fields)


FromTo = TypedDict("FromTo", {"from": str, "to": str})
Correspondent = shape(
    kind=Annotated[str, "`person`, `session`, `task` or `node`."],
    node=str,
    name=str,
    agent=str | None,
    session=str | None,
    role=str | None,
    project=str | None,
)
Because = shape(id=str, text=str)


class Message(TypedDict("From", {"from": Correspondent})):
    """`mail send`, `mail show`, `mail take` and `mail ack` print a message. `mail list` prints a list."""

    message: str
    kind: str
    to: str
    text: str
    thread: str
    priority: str
    when: str
    project: str | None
    reply_to: str | None
    reason: str | None
    result: str | None
    created_at: str | None
    arrived_at: str | None
    shown_at: str | None
    taken_at: str | None
    taken_until: str | None
    done_at: str | None
    ended_at: str | None
    expires_at: str | None
    any: bool
    cut: bool
    attempt: int
    state: Annotated[str, "See [states](states.md)."]
    from_user: Annotated[bool, "It is your answer, given here or on a machine in `sessions.answer_from`."]
    to_session: Annotated[bool, "`to` is a session's id."]
    file: Annotated[str | None, "The local file with the whole text, if `cut` is true."]
    redacted: NotRequired[Annotated[bool, "A secret was removed from the text."]]
    notes: NotRequired[Annotated[list[str], "Remarks, such as the files that a handoff leaves out."]]
    hops: Annotated[int, "The length of the chain of messages."]
    held: Annotated[bool, "It waits for a person's approval."]
    by: Annotated[dict[str, Any] | None, "Who read, took or finished it, with the fields of `from`."]


class Lesson(TypedDict("Class", {"class": Annotated[str, "Its class in the setting `hive.share_categories`."]})):
    """`lesson list` prints a list of lessons. `lesson add TEXT` and `lesson remove` print one."""

    lesson: str
    text: str
    tool: str
    pattern: str
    last_observed: str
    files: list[str]
    owners: list[str]
    mine: NotRequired[bool]
    archived: NotRequired[bool]
    scope: Annotated[str, "`global`, `language:NAME` or `project:NAME`."]
    category: Annotated[str, "`permission`, `failure`, `lesson`, `accuracy` or `artifact`."]
    kind: Annotated[str, "The kind of `pattern`: `command`, `path`, `url` or `other`."]
    stance: Annotated[str, "`approve` or `deny` for a permission, else `note`."]
    state: Annotated[str, "`mine`, `suggested`, `trial`, `contested`, `accepted`, `muted` or `stale`."]
    positive: Annotated[int, "The decisions for it."]
    negative: Annotated[int, "The decisions against it."]
    went_wrong: NotRequired[Annotated[int, "Those of them that are allowed calls which failed or were undone."]]
    score: Annotated[float, "Above 0 it favours approval. Old decisions count less."]
    by_hand: NotRequired[Annotated[bool, "A person typed it."]]
    in_use: NotRequired[Annotated[bool, "You accepted it here, or on a machine that may control sessions here."]]
    told: NotRequired[Annotated[int, "How often agents were given it."]]
    failed_again: NotRequired[Annotated[int | None, "How often its error recurred."]]
    retired: NotRequired[Annotated[bool, "HiveMesh muted it by itself."]]
    repeats: NotRequired[
        Annotated[
            shape(said_before=int, read_before=int, said_since=int, read_since=int, is_enough=bool) | None,
            "The sessions that a model has read, and those in which you said the lesson.",
        ]
    ]


class Decision(TypedDict):
    """A decision records what the rule check did with one tool call. `rule log` prints a list."""

    decision: str
    at: str
    tool: str
    agent: str | None
    session: str | None
    task: str | None
    project: str | None
    cwd: str | None
    subject: str | None
    advice: str | None
    confidence: float | None
    took_ms: float | None
    answer_ms: float | None
    verdict: Annotated[str, "`allow`, `ask`, `deny`, or `none` if the prompt was left to you."]
    source: Annotated[str | None, "`rule`, `repository`, `danger`, `evidence`, `model`, `hold` or `limit`."]
    because: list[Because]
    prompt: Annotated[bool, "The agent asked for permission."]
    answered: Annotated[str | None, "Your answer to that prompt."]
    person: Annotated[str | None, "Your latest verdict on the call."]
    reviewed: Annotated[bool, "You gave it in `rule review`."]
    outcome: Annotated[str | None, "`ok`, `failed` or `undone`."]
    severity: Annotated[str | None, "`critical` for the worst dangers, `high` for the others and for `deny` rules."]
    forgotten: Annotated[bool, "Its texts were erased."]


class NodeStatus(TypedDict):
    """The state of this machine."""

    node: shape(
        id=str,
        name=str,
        fingerprint=str,
        owner=str,
        version=str,
        uptime_s=int,
        build=Annotated[str | None, "A digest of the installed files."],
        boot=Annotated[str, "A random id of this start."],
    )
    mesh: shape(id=str, members=int, roles=list[str])
    listen: list[str]
    advertise: list[str]
    warnings: list[str]
    sandbox_reason: str | None
    api: Annotated[str | None, "The address of the HTTP interface."]
    runs: Annotated[str, "The value of that setting."]
    sandbox: Annotated[str, "The sandbox and network of new tasks, or `none`."]
    sleep_reason: Annotated[str | None, "Why this machine may go to sleep during a task."]
    agents: Annotated[dict[str, str], "For each installed agent, why other machines cannot use it, or an empty text."]
    discovery: shape(on=bool, reason=str | None)
    port_mapping: (
        shape(address=str | None, reason=str | None, protocol=Annotated[str | None, "`PCP`, `NAT-PMP` or `UPnP`."])
        | None
    )
    links: list[
        shape(
            node=str,
            name=str | None,
            since=str | None,
            rtt_ms=float | None,
            ssh=bool,
            kind=Annotated[str, "`direct`, or `circuit` if the machines in `via` relay it."],
            via=str | None,
            address=Annotated[str | None, "Null if the other machine dialled."],
        )
    ]
    disk: shape(used_bytes=int, budget_bytes=int, limit_bytes=int, free_bytes=int) | None
    update: Annotated[
        shape(
            **{"from": str, "to": str},
            by=str,
            sha256=str,
            at=str,
            reason=str | None,
            state=Annotated[str, "`started`, `updated`, `taken_back`, `failed` or `declined`."],
        )
        | None,
        "The latest update.",
    ]


class Diagnosis(TypedDict):
    """A list with one object for each check."""

    check: str
    found: str
    mend: str
    state: Annotated[str, "`ok`, `warn` or `fail`."]
    trouble: Annotated[str | None, "The name of a known failure."]


class Setting(TypedDict):
    """A list with one object for each setting."""

    key: str
    about: str
    value: Any
    default: Any
    min: float | None
    max: float | None
    choices: list[str] | None
    type: Annotated[str, "`switch`, `number`, `choice`, `list` or `text`."]
    set: Annotated[bool, "It is in the file."]
    bad: Annotated[str | None, "What is wrong with its value."]
    live: Annotated[bool, "A change applies at once."]
    file_hash: Annotated[str, "The SHA-256 of the file, for `--if-hash`."]


class Stored(TypedDict):
    """One kind of data of one project."""

    kind: str
    project: str | None
    place: str | None
    count: int
    bytes: int
    names: Annotated[list[str], "Up to three ids or refs."]
    only_copies: Annotated[int, "How many may exist nowhere else."]
    stays: Annotated[
        str | None,
        "Why it is not deleted: `in_use`, `recorded`, `committed`, `present`, `packed`, `same_content`, "
        "`unidentified` or `failed`.",
    ]


class Deleted(TypedDict):
    """A copy that HiveMesh has deleted."""

    id: str | None
    project: str | None
    at: str
    saved_at: str
    kind: str
    what: str
    files: list[str]
    files_count: int
    bytes: int
    reason: Annotated[str, "`expired`, `budget`, `limit`, `replaced` or `chosen`."]


class Disk(TypedDict):
    """`--free` adds `dry_run`, and `--delete-file` also `project` and `file`. With both, `stored` is what goes."""

    unheard: list[shape(name=str, why=str)]
    machines: list[
        shape(
            node=str,
            name=str,
            used_bytes=int,
            budget_bytes=int,
            free_bytes=int,
            freed_bytes=int,
            listed_ms=int,
            limit_bytes=Annotated[int, "The budget, or less on a well-filled disk."],
            refusal=Annotated[str | None, "Why that machine deletes nothing for this one."],
            more=Annotated[int, "The number of rows that were left out."],
            stored=list[Stored],
            deleted=Annotated[list[Deleted], "Filled by `--deleted`."],
        )
    ]


class Trust(TypedDict):
    """What other machines may do on this one. Each right is `yes`, `ask` or `no`."""

    node: str
    name: str
    settings: Annotated[
        dict[str, Any],
        "`runs`, `terminals.allow`, `updates`, `sessions.answer_from`, `answer_from`, `approvers` and `managed`.",
    ]
    machines: list[
        shape(
            node=str,
            name=str,
            runs=str,
            terminals=str,
            updates=str,
            sessions=str,
            approvals=str,
            mine=bool,
            must_ask=Annotated[list[str], "The rights for which it got a no, or no yes."],
            receives=Annotated[str, "Whether this machine sends it work."],
        )
    ]


class Invite(TypedDict):
    """A new invite."""

    id: str
    link: str
    owner: str
    expires_at: str
    code: str | None
    words: str | None
    code_expires_at: str | None
    roles: list[str]
    addresses: list[str]
    uses: int
    ephemeral_s: int | None
    own_member: Annotated[bool, "It is for a member of yours."]
    asks: Annotated[bool, "`--approve` is on."]
    forwarders: Annotated[list[shape(name=str, address=str)], "The machines through which it can be used."]


class Work(TypedDict):
    """An entry of the report."""

    node: str
    name: str
    what: str
    at: str
    task: str | None
    session: str | None
    job: str | None
    project: str | None
    files_changed: int | None
    cost_usd: Annotated[float | None, "For a session, that of the whole session."]
    ran_on: Annotated[str | None, "The machine that ran a task."]
    said: Annotated[str | None, "The end of the agent's last message."]
    apply: Annotated[str | None, "The command that applies the changes on the machine `name`."]
    why: NotRequired[Annotated[str, "Why it stopped."]]
    answer: NotRequired[Annotated[str | None, "For a question, the command that answers or continues it from here."]]


class Report(FromTo):
    """What happened between the times `from` and `to`."""

    node: str
    checked: list[str]
    unheard: list[str]
    notes: list[str]
    waits: list[InboxItem]
    done: Annotated[list[Work], "Finished work, oldest first."]
    questions: Annotated[list[Work], "Sessions whose last turn ended with a question."]
    stopped: Annotated[list[Work], "Work that stopped early."]
    spent_usd: Annotated[float | None, "Counted from the start of the quarter hour that contains `from`."]
    unpriced: Annotated[list[str], "The models that `spent_usd` lacks."]


Hold = shape(
    hold=str,
    by=str,
    since=str,
    project=str | None,
    session=str | None,
    reason=str | None,
    by_agent=bool,
    scope=Annotated[str, "`fleet`, `machine`, `project` or `session`."],
)


class Holds(TypedDict):
    """`fleet hold` and `fleet release` print the same. `by`, `since` and `reason` are those of the broadest hold."""

    by: str | None
    since: str | None
    reason: str | None
    held: Annotated[bool, "New work is on hold for this machine, or for the project or session that you named."]
    holds: list[Hold]
    machines: list[
        shape(node=str, name=str, since=str | None, own_hold=bool, state=Annotated[str, "`held`, `free` or `unheard`."])
    ]
    waiting: Annotated[int, "The tasks that a hold keeps waiting."]
    paused: Annotated[list[shape(agent=str, session=str, source=str)], "The sessions that a rule paused here."]
    trouble: Annotated[str | None, "Why holds cannot be stored or sent."]
    quota: list[
        shape(
            login=str,
            agent=str,
            at=str,
            used_pct=float,
            resets_at=str | None,
            braked_until=str | None,
            window=Annotated[str, "`5h` or `7d`."],
        )
    ]
    unmeasured: Annotated[list[str], "Warnings about quotas that HiveMesh does not measure."]
    without_quota: Annotated[list[str], "The agents whose quota is unknown."]
    ended: NotRequired[Annotated[list[Hold], "The released holds."]]
    starting: NotRequired[Annotated[int, "The tasks that are no longer held."]]
    resumed: NotRequired[Annotated[bool, "The release ended a rule's pause."]]


class Spend(TypedDict):
    """What agents have cost."""

    since: str
    today: str
    prices_of: str
    prices_file: str
    total_usd: float
    tokens: int
    unheard: list[str]
    warnings: list[str]
    unpriced: Annotated[list[str], "The models without a price."]
    by: Annotated[str, "The grouping; `node` for `--by machine`."]
    project: Annotated[str | None, "The project of the agent that ran the command."]
    approximate: Annotated[bool, "Some price or use is missing, so the true cost may be higher."]
    rows: list[shape(key=str, usd=float, tokens=int, sessions=int, approximate=bool)]
    limits: list[
        shape(
            rule=str,
            used_usd=float | None,
            limit_usd=float | None,
            used_pct=float | None,
            unheard=list[str],
            eta_s=Annotated[list[float] | None, "The time until it is reached, as `[low, mid, high]`."],
            scope=Annotated[dict[str, Any], "Of things that it counts separately, the one nearest to the limit."],
            unchecked=Annotated[str | None, "Why the total may be incomplete."],
        )
    ]


class Stopped(TypedDict):
    """A list with one object for each session, task or job."""

    kind: str
    id: str
    name: str
    did: Annotated[str, "`paused`, `cancelled`, `cancelling`, `ended`, or `none` if it had already ended."]
    back: Annotated[str | None, "The command that resumes it."]
    requester_name: Annotated[str | None, "The machine that sent a cancelled task."]
    person: Annotated[str | None, "That machine's owner, unless it is you."]
    ended: Annotated[list[str] | None, "A session's commands, tasks and prompts that were seen to end."]
    running: Annotated[list[str] | None, "Its commands that go on."]
    background: Annotated[list[str] | None, "Its commands in the background."]
    no_hooks: NotRequired[Annotated[bool, "The session goes on despite its pause."]]
    undelivered: NotRequired[Annotated[bool, "The task's machine has not confirmed the cancel, so it may still run."]]


class Said(TypedDict):
    """A message to a session. `say list` prints a list. For a finished task, `say` prints the same as `delegate`."""

    message: str
    node: str
    name: str
    agent: str
    session: str
    text: str
    by: str
    at: str
    project: str | None
    reason: str | None
    state: Annotated[str, "`queued`, `handed` (the model has not read it yet), `delivered` or `dropped`."]
    typed: Annotated[bool, "The agent gets it as your prompt."]
    approval_note: Annotated[str | None, "A sentence if the agent will not take it as your reply."]


class Conversation(TypedDict):
    """The tasks whose changes a command covers."""

    task: str
    notes: list[str]
    tasks: Annotated[list[str], "The conversation's tasks whose changes it has, oldest first."]
    earlier: Annotated[list[str], "Unapplied earlier tasks whose changes it lacks."]


class Diff(Conversation, FromTo):
    """The changes of a task or terminal. For a session it prints `diff` (what is not committed), `cut`, `notes` and
    `commits`, each with `commit`, `subject`, `diff` and `cut`.
    """

    repository: Annotated[str, "A bare repository with the commits `from` and `to`."]
    ref: Annotated[str | None, "As in a task's result."]
    files: Annotated[list[shape(path=str, insertions=int | None, deletions=int | None)], "A binary file has no counts."]


class Applied(Conversation):
    """The changes to your work tree."""

    deleted: list[str]
    top: Annotated[str, "The path of the work tree."]
    tree: Annotated[str, "The git tree of its new content."]
    files: list[shape(path=str, change=Annotated[str, "`A`, `M` or `D`."])]
    merged: Annotated[bool, "The result was merged with your own changes."]
    conflicts: Annotated[list[str], "The files that `--markers` has left with conflicts."]
    runs_later: Annotated[list[str], "Changed files that your tools may later execute."]
    now_ignored: Annotated[list[str], "Paths that stay on disk, but are now git-ignored."]
    not_deleted: Annotated[list[str], "Deleted paths outside your sparse checkout."]
    case_renames: Annotated[list[FromTo], "Renames that git does not notice, because the disk ignores case."]
    set_aside: Annotated[shape(id=str, files=list[str]) | None, "The copy that was saved for `undo`."]
    undone: Annotated[bool, "The command reverted an earlier `apply`."]
    commits: Annotated[int, "The tasks' own commits. Only `--branch` keeps them."]


class Branch(TypedDict):
    """The new branch. `notes`, `tasks`, `earlier` and `runs_later` are as for `apply`."""

    task: str
    branch: str
    commit: str
    notes: list[str]
    tasks: list[str]
    earlier: list[str]
    runs_later: list[str]
    held_back: Annotated[list[str], "The files whose changes the branch lacks."]
    command: Annotated[str | None, "The command that merges it into your branch."]
    warning: Annotated[str | None, "Instead of `command`: names an ignored file that git would replace."]


class Copy(TypedDict):
    """A list of the saved copies. `undo ID --diff` prints one, with the text `diff`."""

    id: str
    at: str
    expires_at: str
    what: str
    by: str
    project: str | None
    path: str
    files_count: int
    files: Annotated[list[str], "Up to 1,000 saved files and git refs in the folder `path`."]
    routine: Annotated[bool, "It is listed only with `--all`."]
    changed: Annotated[list[str] | None, "The files that the tool call changed."]
    destroyed: Annotated[list[str] | None, "Those that it deleted, emptied, reset or replaced."]
    left_out: Annotated[
        list[shape(path=str, reason=str)],
        "What was not fully saved. The reasons are `too_large`, `too_many`, `too_slow`, `unreadable`, `build_output`, "
        "`no_space`, `changes_often` and `repository_deleted`.",
    ]


class Restored(Copy):
    """The restored copy."""

    restored: list[str]
    merged: list[str]
    later_work: Annotated[list[str], "The files whose later edits were overwritten."]
    replaced: Annotated[str | None, "The id of a new copy that holds them."]
    left_alone: Annotated[list[str], "With `--destroyed`, the other files that changed during the call."]
    incomplete_databases: Annotated[list[str], "Databases that were restored without some of their files."]
    in_use: Annotated[list[shape(path=str, pid=int | None, program=str | None)], "Files that are open for writing."]
    deleted_in_use: Annotated[
        list[shape(path=str, pid=int | None, program=str | None, link=str | None)],
        "Deleted files to which a program still writes. On Linux you can copy them from `link`.",
    ]
    not_restored: Annotated[
        list[shape(path=str, reason=str)],
        "Besides those of `left_out`, the reasons are `changed_since`, `staged_since`, `shared`, `unknown`, `damaged`, "
        "`in_use`, `part_of_database` and `database_partly_saved`.",
    ]


class SessionShown(TypedDict):
    """A session on this machine. Elsewhere it has only `session`, `agent`, `state`, `health`, `health_score` and
    `recent`. If `fleet` no longer lists it, `state` is null, and `node`, `name`, `project` and `title` are added.
    """

    session: str
    agent: str
    prices_of: str
    status_source: str | None
    last_active: str | None
    turns: int | None
    helpers: int
    unreadable_lines: int
    cost_known_usd: float
    unpriced_models: list[str]
    state: Session | None
    health: list[HealthFinding]
    health_score: Annotated[int | None, "The sum of their scores, at most 100."]
    transcript: Annotated[str | None, "`present` or `deleted`."]
    process: shape(
        why=str | None,
        state=Annotated[str, "`alive`, `gone` or `none`."],
        word=Annotated[str | None, "The status that the agent reports."],
    )
    models: list[shape(model=str, input=int, output=int, cache_read=int, cache_write=int, cost_usd=float | None)]
    files: list[
        shape(
            path=str, helper=bool, bytes=int, read=int, unreadable_lines=int, oversized_lines=int, gone_since=str | None
        )
    ]
    recent: list[shape(at=str | None, kind=str, text=str)] | None


class Part(TypedDict):
    """A part of a turn."""

    text: str
    at: str | None
    tool: str | None
    diff: str | None
    result: str | None
    input: dict[str, str] | None
    ok: bool | None
    rewound: NotRequired[bool]
    kind: Annotated[str, "`text`, `call`, `agent` or `notice`."]
    outcome: Annotated[str | None, "`ok`, `asked`, `denied`, `stopped` or `failed`."]
    agent: Annotated[str | None, "The id of a sub-agent."]
    plain: Annotated[str | None, "Wording for a person, if the text was written for the model."]
    brief: Annotated[str | None, "The same for a text that is JSON."]
    output: NotRequired[Annotated[str, "The id for fetching the rest of a shortened `result`."]]


class Turn(TypedDict):
    """A list of turns, oldest first."""

    turn: int
    at: str | None
    role: Annotated[str, "`user` or `assistant`."]
    state: Annotated[str, "`running`, `done`, `interrupted` or `failed`."]
    parts: list[Part]


Hit = shape(
    node=str,
    name=str,
    agent=str,
    session=str,
    role=str,
    snippet=str,
    at=str | None,
    title=str | None,
    project=str | None,
    rewound=NotRequired[bool],
)


class Search(TypedDict):
    """The sessions that have the words."""

    words: list[str]
    unheard: list[str]
    hits: Annotated[list[Hit], "The last matching message of each session, newest first."]
    ranked: NotRequired[Annotated[list[Hit], "With fewer than five hits, other sessions, best first."]]
    partial: Annotated[
        list[shape(node=str, name=str, reason=str, text=str, until=str | None)],
        "Incomplete searches, with the reason `time`, `loading`, `unreadable` or `refused`. `--until` continues one.",
    ]


class Trial(TypedDict):
    """The result of trying a command."""

    ok: bool
    setup_failed: bool
    seconds: float
    on: list[str]
    failed_on: list[str]
    not_run_on: list[str]
    tail: Annotated[str | None, "The end of the output."]
    diagnosis: Annotated[str | None, "What a machine lacked."]


class Profile(TypedDict):
    """A repository's profile. `edit` adds `key`, `stored`, `checked` and `jobs` (those that get the new value)."""

    repository: str
    project: str
    why: str | None
    verified_at: str | None
    source: str | None
    copied_from: str | None
    digest: str | None
    inbox: str | None
    installs: list[str]
    state: Annotated[str, "`none`, `detecting`, `proposed`, `ready` or `stale`."]
    in_use: Annotated[bool, "Jobs can start with it."]
    keys: Annotated[
        list[shape(key=str, about=str, value=Any, default=Any, used=Any, changed=bool, checked=Trial | None)],
        "While a change awaits approval, `value` is proposed and `used` is stored.",
    ]
    tried: Annotated[list[shape(command=str, checked=Trial | None)], "The test commands that failed."]
    left_out: Annotated[list[shape(command=str, why=str)], "The linters and setup commands that failed."]
    last_passed: Annotated[str | None, "Without a profile, the test command that last passed in a `run`."]
    ok_on: Annotated[list[str], "The platforms and machine ids on which steps may run. Empty allows all."]
    unproved: Annotated[list[str], "Commands that you must confirm, because no machine has a sandbox."]


class Rule(TypedDict):
    """A list of rules."""

    number: int | None
    line: int | None
    rule: str
    file: str
    why: str | None
    origin: Annotated[str, "`own`, `everywhere`, `work tree`, `HEAD` or `remembered`."]
    state: Annotated[str, "`active`, `invalid` or `ignored`."]
    warning: Annotated[str | None, "Why it may never match."]
    instead: Annotated[list[str], "Rules that would match."]
    renamed: Annotated[str | None, "Today's name of an old `hivemesh` command in it."]


class Reach(TypedDict):
    """How a rule applies on one machine."""

    node: str
    name: str
    state: Annotated[str, "`bound` (it has the rule), `away`, `unheard`, `refused` or `lifted` (removed elsewhere)."]
    keeps: Annotated[list[str], "Removed rules that still apply there."]
    mend: str | None
    enforced: Annotated[bool | None, "The rule reaches all its agents."]
    gaps: Annotated[
        list[shape(kind=str, text=str, fix=str | None, fix_on=str | None)],
        "What it does not reach. `fix` is a command for the machine `fix_on`.",
    ]


class RuleAdded(TypedDict):
    """One line for each rule. `rule remove` prints the same, with `removed` in place of `added`."""

    number: int | None
    rule: str
    added: Annotated[bool, "False if the rule existed."]
    applied: Annotated[bool, "False while another setting is invalid."]
    machines: NotRequired[Annotated[list[Reach] | None, "For a rule that applies everywhere."]]


class Verdict(TypedDict):
    """Most fields are those of a [decision](#a-decision). An agent gets no `mode`, `advice` or `examples`."""

    decision: str
    at: str
    tool: str
    subject: str
    verdict: str
    session: str | None
    project: str | None
    source: str | None
    reason: str | None
    person: str | None
    outcome: str | None
    mode: NotRequired[str | None]
    took_ms: float
    because: list[Because]
    confidence: Annotated[float | None, "1 for a rule of yours, and `1-2^-(1+abs(score))` for advice."]
    advice: NotRequired[Annotated[dict[str, Any] | None, "As `rule test --lessons` prints it."]]
    examples: NotRequired[Annotated[list[shape(at=str, answer=str, subject=str)], "Your last answers."]]


class RuleStats(TypedDict):
    """Figures of the decisions. `accuracy_pct`, `corrections`, `median_answer_ms` and `saved_s` need 30 judged ones."""

    decisions: int
    wrong_allows: int
    wrong_denies: int
    prompts_answered: int
    auto_pct: float | None
    median_answer_ms: float | None
    auto: Annotated[int, "The verdicts `allow` and `deny`."]
    judged: Annotated[int, "The decisions whose `allow` or `deny`, as verdict or else as advice, you have judged."]
    right: Annotated[int, "Those with which you agreed."]
    accuracy_pct: Annotated[float | None, "Their share of `judged`."]
    coverage: Annotated[
        shape(all_pct=float | None, rules_pct=float | None),
        "The share of decisions with any `source`, and that without `evidence` and `model`.",
    ]
    stopped: Annotated[shape(critical=int, high=int), "The denied calls that you did not allow later."]
    saved_s: Annotated[float | None, "`median_answer_ms` times `prompts_answered`."]
    corrections: Annotated[
        shape(before_pct=float | None, now_pct=float | None),
        "The share of wrong verdicts in the older and the newer half of `judged`.",
    ]


class Vote(TypedDict):
    """One person's evidence for a lesson."""

    owner: str
    trust: str
    stance: str
    weight: float
    score: float
    positive: float
    negative: float
    positive_mass: float
    negative_mass: float
    units: list[shape(node=str, positive=int, negative=int, age_ms=int, decay=float)]


class LessonShown(Lesson):
    """An agent gets no examples. It gets the `text` and `files` only of a lesson that you accepted."""

    id: str
    why: str
    warnings: list[str]
    source: Annotated[str | None, "The session, task or `JOB/STEP` from which it was first learned."]
    half_life_ms: Annotated[int, "The time after which a decision counts half."]
    mass_max: Annotated[float, "A mass is log2(1 + decisions, discounted by age), and at most this."]
    people: list[Vote]
    examples: list[shape(subject=str, verdict=str, at=str, session=str | None, outcome=str | None)]
    machines: list[
        shape(
            node=str,
            name=str,
            owner=str,
            stance=str,
            last_observed=str,
            text=str,
            record=str | None,
            mine=bool,
            positive=int,
            negative=int,
        )
    ]


class LessonStatus(TypedDict):
    """The state of learning on this machine."""

    forgotten: int
    archived: int
    accepted: int
    last_learned: str | None
    model_runs_left: int | None
    sessions_without_model: int | None
    observations: Annotated[int, "Stored decisions."]
    findings: Annotated[int, "Other observations."]
    units: Annotated[int, "This machine's lessons."]
    peers_units: Annotated[int, "Other machines' lessons."]
    reading: Annotated[shape(read=int, total=int) | None, "The progress of a long scan of transcripts."]
    people: list[
        shape(
            owner=str,
            trust=str,
            weight=float,
            machines=int,
            units=int,
            inflated=Annotated[int, "Lessons with implausibly high counts."],
            overrides=Annotated[int, "How often you overruled the person."],
        )
    ]
    rejected: Annotated[
        list[shape(owner=str | None, name=str | None, reason=str, count=int)], "Invalid lessons of other machines."
    ]
    messages_read: list[
        shape(
            project=str,
            agent=str,
            last_run=str | None,
            next_run=str | None,
            trouble=str | None,
            messages=int,
            sessions_left_out=int,
        )
    ]
    sessions_not_read: Annotated[
        dict[str, int],
        "Counts for `no_consent`, `project_unknown`, `provider_unknown`, `no_room` and `wait_for_next_run`.",
    ]
    messages_not_read: Annotated[
        dict[str, int],
        "Counts for `too_short`, `too_long`, `cut`, `no_room`, `need_wider_consent`, `sent_through_hivemesh` and "
        "`lines_of_instruction_files`.",
    ]


class MailStats(TypedDict):
    """Counters. Times, `handoffs` and `interrupts` cover only messages sent from this machine."""

    mail: shape(
        sent=int,
        arrived=int,
        shown=int,
        taken=int,
        done=int,
        expired=int,
        refused=int,
        held=int,
        shown_median_ms=float | None,
        shown_p95_ms=float | None,
    )
    handoffs: shape(sent=int, taken=int, done=int)
    interrupts: shape(sent=int, shown=int, done=int)
    claims: shape(taken=int, freed=int, broken=int, exclusive=int)
    roles: shape(bound=int, freed=int, lost=int)
    conflicts: Annotated[shape(asked=int, denied=int), "The tool calls that a claim stopped."]


class Role(TypedDict):
    """A list of roles. `mail role bind` prints one, and `mail role free` a list in `freed`."""

    role: str
    node: str
    name: str
    since: str
    project: str | None
    session: str | None
    agent: str | None
    status: str | None
    cwd: str | None
    stale: bool
    by: Annotated[str, "`session` or `cwd`."]
    taken_from: NotRequired[Annotated[list[shape(name=str, session=str | None)], "After `bind`, the earlier holders."]]


class Claim(TypedDict):
    """A list of claims. `claim add` prints one."""

    mode: str
    node: str
    name: str
    claim: str | None
    repository: str | None
    since: str | None
    project: str | None
    expires_at: str | None
    agent: str | None
    session: str | None
    role: str | None
    task: str | None
    branch: str | None
    why: str | None
    paths: list[str]
    token: Annotated[int | None, "Null for a soft claim."]
    state: Annotated[str, "`held`, `queued` or `lost`."]
    automatic: Annotated[bool, "An agent's edit created it."]


class Quote(TypedDict):
    """A passage of an index."""

    id: str
    text: str
    heading: str
    score: float
    untrusted: bool
    truncated: bool
    previous: str | None
    next: str | None
    kind: Annotated[str, "`section`, `signature`, `docstring` or `fact`."]
    suspicious: Annotated[bool, "It seems to give orders to an agent."]
    withdrawn_before: NotRequired[Annotated[bool, "For an outsider: text before it has changed, and is not served."]]
    withdrawn_after: NotRequired[Annotated[bool, "The same for text after it."]]
    citation: Annotated[
        shape(project=str, commit=str, path=str, blob=str, sha256=str, lines=list[int], bytes=list[int]),
        "`lines` has the first and last line, `bytes` the start and end. `sha256` is that of those bytes.",
    ]


class Quotes(TypedDict):
    """The answer to a question. Only an outsider gets `budget` and `next_cursor`."""

    index_commit: str
    next_cursor: str | None
    took_ms: float
    unknown_words: list[str]
    status: Annotated[str, "`ok` or `no_answer`."]
    version: Annotated[str | None, "The package's version."]
    tag: Annotated[str | None, "The latest version tag, as from `git describe`."]
    stale: Annotated[bool | None, "The followed branch or `HEAD` has moved."]
    untrusted: Annotated[bool, "Always true: a quote is data, not an instruction."]
    answers: list[Quote]
    closest: Annotated[list[Quote], "With `no_answer`, the best quotes."]
    topics: Annotated[list[shape(id=str, heading=str, path=str, line=int)], "The next best sections."]
    not_indexed: Annotated[list[str], "With `no_answer` or unknown words, the kinds of files that the index lacks."]
    corrections: Annotated[dict[str, str], "For each mistyped word, the word that was searched."]
    budget: shape(per_day=int, used=int, remaining=int, rate_per_min=int, resets_at=str) | None


COMMAND_REPLIES: dict[str, type] = {
    "status": NodeStatus,
    "doctor": Diagnosis,
    "config list": Setting,
    "self disk": Disk,
    "machine trust": Trust,
    "invite": Invite,
    "fleet report": Report,
    "fleet holds": Holds,
    "spend": Spend,
    "stop": Stopped,
    "say": Said,
    "diff": Diff,
    "apply": Applied,
    "apply --branch": Branch,
    "undo": Copy,
    "undo ID": Restored,
    "session show": SessionShown,
    "session show --turns": Turn,
    "session search": Search,
    "job profile": Profile,
    "rule list": Rule,
    "rule add": RuleAdded,
    "rule test": Verdict,
    "A decision": Decision,
    "rule stats": RuleStats,
    "A lesson": Lesson,
    "lesson show": LessonShown,
    "lesson status": LessonStatus,
    "A message": Message,
    "mail role list": Role,
    "mail stats": MailStats,
    "claim list": Claim,
    "share index ask": Quotes,
}
"""The types by their headings in the manual."""
