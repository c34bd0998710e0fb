"""A task, as ``task show --json`` prints it."""

from __future__ import annotations

from typing import Annotated, Any, Literal, NotRequired, TypedDict

from node.base.replies.action import Action


class Transition(TypedDict):
    """A change of a task's state."""

    state: Annotated[str, "The new state."]
    at: Annotated[str | None, "When the task entered the state."]


class Answer(TypedDict):
    """An answer to a request that a task put in the inbox."""

    id: Annotated[str, "The id of the inbox item."]
    asked: Annotated[str | None, "What the task asked for."]
    allowed: Annotated[bool, "The request was allowed."]
    on: Annotated[str | None, "The machine on which a person answered. Null if nobody answered in time."]
    text: Annotated[str | None, "The answer or reason that the person typed."]
    at: Annotated[str | None, "When the answer was given."]


class SentPath(TypedDict):
    """An ignored file that a task got, or a folder with such files."""

    path: Annotated[str, "Its path relative to the project root. That of a folder ends with `/`."]
    files: Annotated[int, "The number of files."]


class NotSent(TypedDict):
    """A file or folder that was left out. After 24 of them, a last row counts the others."""

    path: Annotated[str, "Its path relative to the project root. That of a folder ends with `/`."]
    why: Annotated[str, "The reason, in words."]


class Question(TypedDict):
    """A question that a refusal asks. To answer it, repeat the request with `answers`."""

    id: Annotated[str, "Its kind, which is also the reason of the refusal."]
    text: Annotated[str, "The whole question."]
    choices: Annotated[list[str], "`yes`, `no` and perhaps `choose` or `fix`."]
    default: Annotated[str, "The choice that Enter gives."]
    digest: Annotated[str, "Names it in an answer. It changes with what the question is about."]
    details: Annotated[list[str], "Lines to show with it."]
    diff: Annotated[str, "A change to show with it, or empty."]
    paths: Annotated[list[SentPath], "The files that it is about."]
    pick: Annotated[
        Literal["send", "keep"] | None,
        "What the `paths` of the answer `choose` mean: only they are sent, or they stay here. Null if `choose` takes "
        "none, and asks for each part of the question.",
    ]


class MachineFiles(TypedDict):
    """Whether commands on a machine get the folder as it is. Null means that nobody has answered."""

    name: Annotated[str, "The name of the machine."]
    commands: Annotated[bool | None, "For your own commands."]
    agents: Annotated[bool | None, "For the commands of your agents."]


class CloneFiles(TypedDict):
    """The answer of a clone. Paths begin at the project root."""

    machines: Annotated[list[MachineFiles], "Your machines that can get ignored files."]
    sent: Annotated[list[str], "The agreed secrets and local packages."]
    agents_private: Annotated[
        bool | None, "Whether agents' commands get the ignored ones. Null if nobody has answered."
    ]
    kept: Annotated[list[str], "The files and folders that stay here."]
    builds: Annotated[dict[str, bool], "Whether delegated agents get each build."]
    install: Annotated[bool | None, "Whether tasks get automatic setup. Null if nobody has answered."]
    notes: Annotated[list[str], "What became of the sent copies of declined files."]


class Result(TypedDict, total=False):
    """The changes that a task returned."""

    commits: Annotated[int, "The number of commits."]
    uncommitted: Annotated[bool, "The last commit holds changes that the task left uncommitted."]
    ref: Annotated[
        str | None, "The commit, copied to your repository without a ref. Null without changes, and for your `run`."
    ]
    files_changed: Annotated[int, "The number of changed files."]
    insertions: Annotated[int, "The number of added lines."]
    deletions: Annotated[int, "The number of deleted lines."]
    artifacts: Annotated[list[str], "The first 1,000 files that `--artifact` returned."]
    artifact_count: Annotated[int, "Their full number."]


class Figures(TypedDict):
    """What `apply` would write now. All are null if that is not known yet."""

    files_changed: Annotated[int | None, "The number of files that `apply` would write or delete now."]
    insertions: Annotated[int | None, "The number of lines that it would add."]
    deletions: Annotated[int | None, "The number of lines that it would delete."]


class TaskTurn(TypedDict):
    """One task of a conversation."""

    task: Annotated[str, "Its id."]
    title: Annotated[str, "The start of its prompt."]


class Outcome(Figures):
    """The one result of a task and the other tasks of its conversation."""

    task: Annotated[str | None, "The task to apply, or to undo. Null if nothing has changed."]
    turns: Annotated[list[TaskTurn], "The tasks, oldest first."]
    applied_in: Annotated[str | None, "The work tree to which it was applied."]
    folder: Annotated[str | None, "The folder from which it was sent. Null for a task without files."]
    waits: Annotated[bool, "It is neither applied nor dismissed."]


class OutputPath(TypedDict, total=False):
    """A file or folder that a task wrote on the worker."""

    path: Annotated[str, "The path. A folder ends in `/`."]
    files: Annotated[int, "The number of files."]
    bytes: Annotated[int, "The total size."]
    pattern: NotRequired[Annotated[str, "The pattern with which `apply --artifact` fetches the path."]]


class OutputPaths(TypedDict, total=False):
    """A summary of files that a task wrote on the worker."""

    paths: Annotated[list[OutputPath], "The eight largest paths, builds last."]
    more: Annotated[int, "The number of other paths."]


class Difference(TypedDict):
    """An ignored file, or some files of a folder, that a command did not see as they are on the requester."""

    path: Annotated[str, "The path from the project root. A folder ends with `/`."]
    kind: Annotated[
        str,
        "`not_sent`, `only_there`, `different`, `not_compared` (both machines have it), `changed_there` (it was sent,"
        " and an earlier task changed it) or `changed_elsewhere` (a task changed it in another workspace).",
    ]
    files: Annotated[int, "The number of files. A folder that is too large to search counts as one."]


class PackageDifference(TypedDict):
    """A package of Python or Node that a task did not have as the requester has it."""

    environment: Annotated[str, "The folder on the requester that was compared, such as `.venv`."]
    name: Annotated[str, "The package's name."]
    here: Annotated[str | None, "Its versions on the requester, or `linked` for a local one. Null if it is missing."]
    there: Annotated[str | None, "The same on the worker."]
    direct: Annotated[bool, "True if the project itself names it."]


class Differences(TypedDict, total=False):
    """The ignored files that differed between the two machines when a command started."""

    paths: Annotated[list[Difference], "The differences, those nearest to the project root first."]
    more: Annotated[int, "The number of other differences."]
    complete: Annotated[bool, "False if the worker did not list the files of its workspace."]
    packages: Annotated[list[PackageDifference] | None, "The packages that differ. Null if none were compared."]
    older_builds: Annotated[list[str], "The builds of which the run had an older one than your last."]


class SavedOutput(TypedDict):
    """Files that were saved for undo on the worker."""

    id: Annotated[str, "The id to pass to `hivemesh undo`."]
    reason: Annotated[
        str,
        "Why the files left the workspace: `artifact`, `returned`, `fresh`, `changed`, `replaced`, `unusable`, "
        "`killed`, `evicted`, `detached`, `agent` or `outside`. With the last two, the files were outside the project "
        "or had secret-looking names, and each path begins with `home`, `tmp` or `tree`.",
    ]
    task: Annotated[str | None, "The last task that had the files."]
    until: Annotated[str | None, "The end of the copy's term."]
    older_id: Annotated[str | None, "The id of the copy with the earlier versions that these files replace."]
    paths: NotRequired[Annotated[list[OutputPath], "The largest paths."]]
    more: NotRequired[Annotated[int, "The number of other paths."]]


class OutputDeleted(TypedDict, total=False):
    """Saved files of a task that its worker has deleted."""

    at: Annotated[str, "When the last of them was deleted."]
    reason: Annotated[str, "Why: `budget`, `limit`, `chosen` or `expired`."]
    paths: Annotated[list[OutputPath], "The largest files."]
    more: Annotated[int, "The number of other files."]


class Install(TypedDict):
    """A command that installs a project's dependencies."""

    tool: Annotated[str, "The package manager."]
    folder: Annotated[str, "The folder in which the command runs."]
    command: Annotated[str, "The command line."]


# A class body cannot declare a field that is named like a keyword.
_With = TypedDict(
    "_With", {"with": Annotated[list[str], "The paths sent by `--with`, relative to the project root."]}, total=False
)


class Parts(TypedDict):
    """The parts of a `run --parts` that one row stands for. A worker counts only its own."""

    count: Annotated[int, "The number of parts of the run."]
    done: Annotated[int, "The number of parts that have succeeded."]
    failed: Annotated[int, "The number of parts that have ended otherwise, without the cancelled ones."]
    machines: Annotated[list[str], "The names of the machines that got parts."]


class EarlierMachine(TypedDict):
    """A machine that a task for `any` left before it started."""

    name: Annotated[str, "The machine's name."]
    reason: Annotated[str, "`withdrawn` if the task was waiting there, else the `reason` for which it did not start."]


class Task(_With, total=False):
    """A task is a command or prompt that one machine, the requester, sends to another, the worker."""

    task: Annotated[str, "The task's id."]
    attempt: Annotated[int, "The number of the attempt."]
    kind: Annotated[str, "`run`, `agent` or `terminal`."]
    node: Annotated[str, "The worker's id. For a Slurm cluster, this is the id of its gateway machine."]
    name: Annotated[str, "The name of the worker or the Slurm cluster."]
    moved_from: NotRequired[
        Annotated[list[EarlierMachine], "The earlier machines. Only the requester of a task for `any` has this field."]
    ]
    requester: Annotated[str, "The requester's id."]
    requester_name: Annotated[str, "The requester's name."]
    side: Annotated[str, "`requested` if this machine sent the task, or `worked` if this machine runs it."]
    job: Annotated[str | None, "The job to which the task belongs. `task retry` refuses a job's task."]
    step: Annotated[str | None, "The job step to which the task belongs."]
    title: NotRequired[Annotated[str | None, "The name of the terminal, or of the job and step."]]
    state: Annotated[
        str,
        "An unfinished task is `queued`, `offered`, `asking`, `accepted`, `starting` or `running`. A finished "
        "task is `done`, `failed`, `cancelled`, `timed_out`, `refused` or `lost`.",
    ]
    detail: Annotated[str | None, "A sentence that explains the state."]
    reason: Annotated[
        str | None,
        "A fixed word that explains the state, such as `exit`, `signal`, `not_found`, `not_executable`, "
        "`no_folder`, `no_installer`, `setup`, "
        "`timeout`, `cancelled`, `partition`, `denied`, `unanswered`, `unreachable`, `policy`, `other_person`, "
        "`interrupted`, `withdrawn`, "
        "`superseded`, `lease`, `unheard`, `env_lost`, `declined`, `cpu`, `memory`, `processes`, `disk`, "
        "`file_size`, `agent`, `question`, `budget`, `effort`, `stalled`, `login_over`, `no_agent`, `no_login` or"
        " `quota`. A task that waits to start has `hold`, `quota`, `limit`, `gpu`, `unreadable` or `starting`. The "
        "reason is `cluster` while Slurm has the task queued (state `starting`) or suspended (state `running`). "
        "An unfinished task has `disk_full` while this machine has no room for its output or result.",
    ]
    transitions: Annotated[list[Transition], "The history of the task's state."]
    created_at: Annotated[str | None, "When the task was created."]
    started_at: Annotated[str | None, "When the task started."]
    ended_at: Annotated[str | None, "When the task ended."]
    cancel_requested: Annotated[bool, "Somebody has asked to cancel the task, which may still be running."]
    cancel_confirmed: Annotated[bool, "The worker has confirmed that request. Until then it is sent again."]
    ahead: Annotated[int | None, "The number of tasks before this one in the worker's queue."]
    unheard_s: Annotated[int | None, "Seconds since the worker was last reached."]
    argv: Annotated[list[str], "The command and its arguments."]
    exit_code: Annotated[int | None, "The command's exit code."]
    output_bytes: Annotated[int, "The size of the command's output."]
    timeout_s: Annotated[int | None, "The time limit that was requested, if any."]
    limit_s: Annotated[int | None, "The time limit in effect, if any; the worker may have shortened it."]
    env: Annotated[list[str], "The names of the environment variables that were sent."]
    artifact_patterns: Annotated[list[str], "The values of `--artifact`."]
    as_me: Annotated[bool, "The task was sent with `--as-me`."]
    gpu: Annotated[bool, "The task asked for the GPU."]
    reach: Annotated[list[int], "The ports given with `--reach`."]
    project: Annotated[str | None, "The project's name."]
    tree: Annotated[str | None, "The commit that was sent to the worker."]
    workspace: Annotated[
        str | None,
        "`warm` if the task reused the git-ignored files of an earlier run, else `fresh`. The value can be null "
        "until the task has an exit code.",
    ]
    auto_setup: Annotated[
        list[Install] | None, "The installs that run before the command. Null without automatic setup."
    ]
    agent: Annotated[str | None, "The agent that runs the prompt."]
    prompt: Annotated[str | None, "The prompt."]
    message: Annotated[str | None, "The agent's last message."]
    cost_usd: Annotated[float | None, "The cost of the agent's work."]
    tokens: Annotated[dict[str, int | None] | None, "The token counts `input` and `output`."]
    denials: Annotated[int | None, "The number of tool calls that were denied."]
    session: Annotated[str | None, "The id of the conversation, which `say` can continue."]
    continues: Annotated[str | None, "The earlier task whose conversation this task continues."]
    asks: Annotated[str | None, "The id of the inbox item for which the agent is waiting."]
    answers: Annotated[list[Answer], "The latest answers to the task's requests."]
    hint: Annotated[
        str | None,
        "Advice for a task that failed because a file was not sent. Only a command that waited for the task fills"
        " this in.",
    ]
    not_sent: Annotated[
        list[NotSent], "The ignored and declined files that the task did not get, and that may change its result."
    ]
    differences: Annotated[
        Differences | None, "Ignored files that differed. Only a command that waited for the task fills this in."
    ]
    result: Annotated[Result | None, "The task's changes."]
    artifacts_in: Annotated[str | None, "The folder with the artifacts. After `run --apply`, `task show` makes it."]
    artifacts_until: Annotated[str | None, "Until when that folder stays."]
    applied_in: Annotated[str | None, "The work tree to which the result was applied."]
    missing_output_bytes: NotRequired[
        Annotated[int, "Output that `run` or `logs -f` could not print; it exits with 125."]
    ]
    has_missing_changes: NotRequired[Annotated[bool, "Some changes stayed on the worker; `--apply` exits with 125."]]
    artifact_note: NotRequired[Annotated[str, "The part of `detail` that names the missing artifacts."]]
    has_earlier_changes: NotRequired[Annotated[bool, "It changed nothing, but a task that it continues did."]]
    outcome: NotRequired[Annotated[Outcome | None, "Only `GET /api/tasks/{task}?outcome=1` adds this field."]]
    left: Annotated[OutputPaths | None, "Files that the task wrote but did not return."]
    left_until: Annotated[str | None, "Until when these files can be fetched."]
    lost_in_home: Annotated[OutputPaths | None, "Files that were deleted with the task's temporary home folder."]
    output_set_aside: Annotated[list[SavedOutput], "Files that were saved for undo on the worker."]
    output_goes_at: Annotated[str | None, "From when the worker will delete output of this task for lack of space."]
    older_output_goes: Annotated[bool, "At the task's end, the worker had no room for all older versions of output."]
    output_deleted: Annotated[OutputDeleted | None, "Output of this task that the worker has deleted since."]
    applied: NotRequired[
        Annotated[
            dict[str, Any] | None,
            "Only `run --apply` prints this field. Its key `changes` has the JSON that `hivemesh apply` prints, "
            "and `artifacts` has the JSON of `apply --artifact`. Either key can be null. "
            "The whole field is null if the task failed.",
        ]
    ]
    parts: NotRequired[
        Annotated[
            Parts, "The task stands for all parts of its run. Only the event `tasks` of the HTTP interface has it."
        ]
    ]
    actions: NotRequired[Annotated[list[Action], "The possible actions. Only the HTTP interface adds this field."]]
    ignored_sent: NotRequired[
        Annotated[
            list[SentPath] | None,
            "Only `show` prints this field, for a task that got its folder as it is or builds. With `-v` it has each "
            "file. Null if they are no longer stored.",
        ]
    ]
    notes: NotRequired[list[str]]
    question: NotRequired[Question]
    run_cancelled: NotRequired[bool]


class KilledTerminal(TypedDict):
    """The reply of ``task cancel`` for the id of a terminal."""

    task: Annotated[str, "The terminal's id."]
    kind: Annotated[str, "`terminal`."]
    terminal: Annotated[str, "The same id."]
    node: Annotated[str, "The id of its machine."]
    name: Annotated[str, "The name of its machine."]
    title: Annotated[str, "Its name."]
    state: Annotated[str, "Its state."]
    attempt: Annotated[int, "The number of its start."]
    session: Annotated[str | None, "The id of its agent's session."]
