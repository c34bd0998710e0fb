"""The effect of everything that another machine can call or answer, from which the test of pairs takes its actions.

The names come from the code's own lists, so a new channel, message, operation or inbox item is undeclared until it has
a row here. ``tests/house/test_declared_effects.py`` checks that in the quick run.
"""

from __future__ import annotations

import ast
import importlib
import pkgutil
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import get_args, get_type_hints

import node.base.messages
from mesh.base.codec import Registry
from node.base.peers.purposes import PURPOSES
from node.jobs import fleet_jobs
from node.jobs.state.events import Order
from node.terminals import orders

ROOT = Path(__file__).parents[4]
HERE = "tests/process/web/rights/test_pairs.py"


@dataclass(frozen=True)
class Free:
    """An effect that any member may cause."""

    words: str


@dataclass(frozen=True)
class Guarded:
    """An effect that needs a right, with the test file in which a machine without it is refused."""

    needs: str
    tried_in: str = HERE


Effect = Free | Guarded

CARRIES = Free("carries bytes, records or keys that are checked by themselves")
READS = Free("reads what the machine's role or a share allows")
STOPS = Free("stops, pauses or denies, and passes on no words")
QUOTES = Free("reaches an agent only as a quotation")
OWN = Free("concerns only a task, job or index of the sender's own")
DISMISSES = Free("closes a notice")

STARTS_AGENTS = Guarded("the right to start the job's agents, or a name in approvers")
PUSHES = Guarded("a shell, or a name in approvers")
STARTS_TASK = Guarded("runs, or the approval of a machine that could start the task")
RETRIES = Guarded("a shell, or a name in approvers", "tests/features/tasks/test_any.py")
CHANGES_FILES = Guarded("sessions")
ANSWERS_AS_USER = Guarded("sessions", "tests/features/machines/test_rights.py")
ONLY_THERE = Guarded("a person on the item's machine", "tests/features/inbox/test_inbox.py")
USES_TERMINAL = Guarded("sessions or terminals", "tests/process/terminals/test_terminals.py")
GIVES_RIGHT = Guarded("sessions and terminals", "tests/features/machines/test_introductions.py")
MOVES = Guarded("sessions", "tests/process/terminals/test_move.py")
SPEAKS = Guarded("sessions", "tests/process/sessions/test_say_sessions.py")
SPEAKS_TO_OUTSIDER = Guarded("sessions", "tests/unit/node/machines/access/test_outsider_questions.py")
BINDS_ROLE = Guarded("sessions, if a rule names the role", "tests/process/coordination/test_roles.py")
DELETES = Guarded("terminals", "tests/features/machines/test_space.py")
CONFIGURES = Guarded("terminals", "tests/features/machines/test_pool.py")
PAIRS_PHONE = Guarded("terminals", "tests/features/web/test_phone_elsewhere.py")
INSTALLS = Guarded("updates, or a yes there", "tests/released/test_update.py")
PROMOTES = Guarded("the role admin", "tests/unit/mesh/replica/test_promotion.py")
HOSTS = Guarded("a yes there, or the role admin on a mere relay", "tests/lan/test_publishing.py")

CHANNELS: dict[str, dict[str, Effect]] = {
    "circuit": {"messages.CircuitOpen": CARRIES},
    "key rotation": {"rotate_key.Successor": CARRIES},
    "owner's key": {"promotion.OwnerKey": PROMOTES},
    "invites to forward": {"forwarder.ForwardInvites": CARRIES},
    "forwarded join": {},
    "observed address": {"hole_punch.ObservedAddress": CARRIES},
    "hole punch": {"hole_punch.Punch": CARRIES},
    "task offer": {"tasks.Offer": STARTS_TASK},
    "task output": {"tasks.Follow": OWN},
    "task states": {"tasks.FollowStates": OWN, "tasks.Follow": OWN},
    "task cancellation": {"tasks.Cancel": OWN, "tasks.Withdraw": OWN},
    "answer": {"tasks.Answer": Guarded("what the item needs; see ITEMS")},
    "capacity": {"tasks.AskCapacity": READS},
    "task environment": {"tasks.Lend": OWN},
    "directions for a step": {"tasks.Directions": OWN},
    "task input": {"tasks.Input": OWN},
    "session turns": {
        "sessions.AskRecent": READS,
        "sessions.AskTurns": READS,
        "sessions.AskState": READS,
        "sessions.AskDiff": READS,
        "sessions.AskKnown": READS,
    },
    "session prompt": {"inbox.AskWhole": READS, "inbox.AskHooks": READS},
    "session message": {"say.Say": SPEAKS, "say.ListQueued": SPEAKS, "say.DropQueued": SPEAKS},
    "shared project": {"share.AskSessions": READS, "share.AskIndex": READS, "share.AwaitShares": READS},
    "offer of files": {"sync.OfferStart": ONLY_THERE},
    "terminal order": {"terminals.TerminalOrder": USES_TERMINAL},
    "terminal keys": {"attach.Enter": USES_TERMINAL},
    "terminal screen": {"screen.AskPicture": USES_TERMINAL, "screen.AskView": USES_TERMINAL},
    "way to a session": {"reach.FindSession": READS, "reach.Connect": USES_TERMINAL, "reach.PutFile": USES_TERMINAL},
    "session move": {
        "move.Locate": READS,
        "move.Expect": MOVES,
        "move.Release": MOVES,
        "move.Offer": MOVES,
        "move.Marked": MOVES,
        "move.Claim": MOVES,
    },
    "look at the fleet": {"git.Look": READS},
    "spending": {"spend.AskEntries": READS},
    "hold": {"hold.AskWaiting": READS},
    "end of commands": {"hold.EndCommands": ANSWERS_AS_USER},
    "report": {"report.ReportRequest": READS},
    "clock": {"clock.ClockReading": READS},
    "update": {"update.UpdateOffer": INSTALLS, "update.UpdateReport": OWN},
    "hand-overs": {"handoffs.Fetch": READS},
    "jobs": {"jobs.JobCall": Guarded("what the operation needs; see JOB_OPERATIONS")},
    "profile": {"profile.ProfileRequest": READS},
    "roles": {"roles.AskBindings": READS, "roles.BindOrder": BINDS_ROLE, "roles.FreeOrder": BINDS_ROLE},
    "mail": {"mail.Post": QUOTES, "mail.Order": QUOTES, "mail.Search": READS},
    "soft claims": {"claims.ClaimsRequest": READS},
    "exclusive claims": {
        "keeper.Note": STOPS,
        "keeper.Ask": STOPS,
        "keeper.Free": STOPS,
        "keeper.Appoint": STOPS,
        "keeper.Canvass": STOPS,
    },
    "conversations and skills": {"record.AskConversation": READS, "record.AskSkills": READS},
    "notes on projects": {"memory.AskNotes": READS},
    "published index": {"publishing.PublishRequest": HOSTS},
    "search in conversations": {"search.AskSearch": READS},
    "files of a workspace": {"output.WantFiles": OWN},
    "deleted output": {"output.DeletionNotice": OWN},
    "packages of a task": {"packages.WantPackages": OWN},
    "port for phones": {"phone.OpenPort": CARRIES},
    "connection of a phone": {"phone.Connected": CARRIES},
    "stored data": {
        "space.AskSpace": READS,
        "space.AskDeleted": READS,
        "space.FreeSpace": DELETES,
        "space.DeleteFile": DELETES,
    },
    "end of a workspace": {"space.SessionEnded": OWN, "space.DropSent": OWN},
    "settings": {"config.ConfigOrder": CONFIGURES, "config.JobCall": PAIRS_PHONE},
    "start of a session": {
        "start.AskOffer": READS,
        "start.StartInSandbox": USES_TERMINAL,
        "start.ContinueTerminal": USES_TERMINAL,
    },
    "unclaimed work": {"unclaimed.WantUnclaimed": READS},
}
"""Each purpose by its name, with the messages that open it, as ``MODULE.CLASS``."""

REPLIES = {
    "config": "ConfigOutcome",
    "attach": "Closed Colours Copied Dropped Entered Keys Output Resize Shown Submit Text",
    "claims": "ClaimRow ClaimsEnd",
    "git": "Looked",
    "handoffs": "Piece",
    "hold": "CommandsEnded Waiting",
    "inbox": "HooksState WholeChunk",
    "jobs": "JobEnd JobPart",
    "keeper": "Answer Changes Progress Vote",
    "mail": "End Failed Letter Piece Report Stored",
    "memory": "NotebookChunk NotebookStart NotesReply",
    "messages": "CircuitAnswer CircuitRefused Copied Digests Have Keys Ranges RecordBatch Want WantKeys",
    "move": "Arrived Done Failed Location Note PackChunk Part Want",
    "output": "ArchiveChunk FileChunk FileMissing FileStart FilesEnd HavePieces KnownPiece",
    "packages": "PackageList",
    "phone": "PortState",
    "profile": "ProfileCopy",
    "promotion": "OwnerKeyStored",
    "publishing": """
        HostReady HostRefusal HostState HostedQuestion IndexChunk IndexStart ListEnd OwnerReply ServerPlan SignedGrants
    """,
    "reach": "Accepted Declined FileStored Piece SessionPlace",
    "record": "AnswerEnd LeftOut OfferChunk SkillEntry StillReading TurnPart",
    "report": "Attendance ReportEnd ReportItem",
    "roles": "BindingRow RoleRefusal",
    "rotate_key": "Acknowledged",
    "say": "MessageStates SayRefused",
    "screen": "Frame Lines NoPicture Taken ViewKeys ViewPaste ViewSize",
    "search": "Hit SearchEnd",
    "sessions": "DiffPart KnownSession PresentState Recent TurnPart",
    "share": "Declined Done IndexAnswer SharedSession",
    "space": "DeletedRow SpaceEnd StoredRow",
    "spend": "Entries",
    "start": "OrderFailed StartOffer TerminalStarted",
    "sync": "OfferChunk OfferReply",
    "tasks": """
        Answered Capacity InputChunk InputTaken Lent Output OutputGap OutputNeeded OutputReady PackChunk PackEnd
        ResultChunk ResultTaken StepFileChunk TaskReport TaskUnknown TtyState Values WantPack WantStepFiles
    """,
    "terminals": "OrderDone OrderFailed ResultChunk ResultTaken",
    "unclaimed": "UnclaimedList",
    "update": "UpdateChunk UpdateReply",
}
"""The other messages of each module. They open no channel: each is a reply, or continues a request that was checked."""

JOB_OPERATIONS: dict[str, Effect] = {
    "job.list": READS,
    "job.show": READS,
    "job.follow": READS,
    "job.diff": READS,
    "job.pr.list": READS,
    "job.find": READS,
    "job.fetch": OWN,
    "job.give": STARTS_TASK,
    "job.order": STARTS_AGENTS,
    "job.cancel": STOPS,
    "job.discard": CHANGES_FILES,
    "job.accept": CHANGES_FILES,
    "job.apply": CHANGES_FILES,
    "job.pr.open": PUSHES,
    "job.pr.watch": PUSHES,
    "job.pr.comment": PUSHES,
    "job.accepted": OWN,
    "job.applied": OWN,
    "job.update": STARTS_TASK,
}
"""The operations that the channel ``jobs`` passes on. No other channel calls an operation that its sender names."""

JOB_ORDERS: dict[str, Effect] = {
    **dict.fromkeys(("pause", "reject", "cancel"), STOPS),
    **dict.fromkeys(("approve", "changes", "edit", "back", "rethink", "more", "promote", "ask"), STARTS_AGENTS),
    **dict.fromkeys(("say", "change", "retry", "override", "resume", "finish", "refresh", "update"), STARTS_AGENTS),
    **dict.fromkeys(("accept", "discard", "applied"), CHANGES_FILES),
}
TERMINAL_ORDERS: dict[str, Effect] = dict.fromkeys(
    ("rename", "kill", "rm", "restart", "collect", "check"), USES_TERMINAL
)

ITEMS: dict[str, list[Effect]] = {
    "coordination/handoffs/summaries.py": [ANSWERS_AS_USER],
    "coordination/interrupts/obey.py": [ANSWERS_AS_USER],
    "coordination/mail/delivery/deliver.py": [DISMISSES],
    "coordination/mail/inbox_items.py": [QUOTES, QUOTES, QUOTES],
    "coordination/tools/offers.py": [STARTS_AGENTS, ONLY_THERE],
    "inbox/sources/questions.py": [Guarded("what each question needs")],
    "inbox/sources/reply_consent.py": [ONLY_THERE],
    "inbox/sources/session_answers.py": [ANSWERS_AS_USER],
    "inbox/sources/sessions.py": [ANSWERS_AS_USER],
    "inbox/sources/unsaved.py": [DISMISSES],
    "jobs/delivery/questions.py": [PUSHES],
    "jobs/history_handlers.py": [STARTS_AGENTS],
    "jobs/profile/profiles.py": [STARTS_AGENTS],
    "jobs/service/jobs.py": [STARTS_AGENTS],
    "jobs/service/run_action.py": [STARTS_AGENTS],
    "learning/distil/consent.py": [ANSWERS_AS_USER, ANSWERS_AS_USER, ANSWERS_AS_USER],
    "learning/distil/proposals.py": [ANSWERS_AS_USER, ANSWERS_AS_USER],
    "learning/distil/still_repeated.py": [ANSWERS_AS_USER],
    "learning/gate/accepted_rules.py": [DISMISSES, ONLY_THERE],
    "learning/gate/feature.py": [ONLY_THERE],
    "learning/gate/propose_lines.py": [ONLY_THERE, ONLY_THERE],
    "learning/lessons/departed.py": [ONLY_THERE],
    "learning/memory/service.py": [ANSWERS_AS_USER],
    "learning/skills/suggestions.py": [DISMISSES],
    "learning/sync/propose_offers.py": [ONLY_THERE],
    "limits/budgets/overspending.py": [ANSWERS_AS_USER],
    "limits/budgets/questions.py": [ANSWERS_AS_USER, ONLY_THERE, ONLY_THERE],
    "limits/hold/handlers.py": [ONLY_THERE],
    "limits/outage/feature.py": [ANSWERS_AS_USER],
    "limits/quota/at_limit.py": [ANSWERS_AS_USER],
    "limits/quota/resume.py": [ONLY_THERE],
    "machines/access/outsider_questions.py": [SPEAKS_TO_OUTSIDER],
    "machines/access/stale_indexes.py": [ONLY_THERE],
    "machines/introductions.py": [GIVES_RIGHT],
    "machines/joint_introductions.py": [ONLY_THERE],
    "machines/managed.py": [DISMISSES],
    "machines/membership/promote.py": [DISMISSES],
    "machines/membership/scripted_joins.py": [ONLY_THERE],
    "machines/other_versions.py": [DISMISSES],
    "machines/update/receiver.py": [ONLY_THERE],
    "tasks/agent/prompts.py": [STARTS_TASK],
    "tasks/requester/files/clone_question.py": [ONLY_THERE],
    "tasks/requester/given_up.py": [DISMISSES, RETRIES],
    "tasks/worker/approvals.py": [STARTS_TASK],
}
"""By file of ``node``, the effect of the strongest answer to each ``Question`` or ``Proposal`` that it makes, in their
order, and to each source of the inbox that it has.
"""


def messages() -> set[str]:
    """List all messages of channels, as ``MODULE.CLASS``."""
    modules = [f"node.base.messages.{module.name}" for module in pkgutil.iter_modules(node.base.messages.__path__)]
    modules += ["mesh.link.messages", "mesh.replica.rotate_key", "mesh.replica.promotion", "mesh.join.forwarder"]
    found = set()
    for module in modules:
        for registry in vars(importlib.import_module(module)).values():
            if isinstance(registry, Registry):
                found |= {f"{module.rpartition('.')[2]}.{message.__name__}" for message in registry.tags.values()}
    return found


def items() -> dict[str, list[bool]]:
    """List what ITEMS must have, each with whether its code asks for a right."""
    found = {}
    for path in (ROOT / "node").rglob("*.py"):
        text = path.read_text()
        if "node.inbox.sources.questions" in text or "answer: AnswerBody, answerer" in text:
            places = sorted(_items_in(ast.parse(text)))
            if places:
                found[str(path.relative_to(ROOT / "node"))] = [asks_for_right for _, asks_for_right in places]
    del found["inbox/inbox.py"]  # The protocol of the sources.
    return found


def _items_in(tree: ast.Module) -> Iterator[tuple[int, bool]]:
    classes = {}
    for part in ast.walk(tree):
        if isinstance(part, ast.ImportFrom) and part.module == "node.inbox.sources.questions":
            classes |= {alias.asname or alias.name: alias.name for alias in part.names}
    for part in ast.walk(tree):
        if isinstance(part, ast.AsyncFunctionDef) and part.name == "answer":
            if [argument.arg for argument in part.args.args] == ["self", "answer", "answerer"]:
                yield part.lineno, True
        elif isinstance(part, ast.Call):
            # The first argument is that of `partial`.
            made = {classes.get(name.id) for name in (part.func, *part.args[:1]) if isinstance(name, ast.Name)}
            if "Proposal" in made:
                yield part.lineno, True
            elif "Question" in made:
                yield part.lineno, any(keyword.arg in ("effect", "passes_words") for keyword in part.keywords)


def undeclared() -> list[str]:
    """Compare the tables with the code, and say what to do about each difference."""
    declared_messages = [name for requests in CHANNELS.values() for name in requests]
    declared_messages += [f"{module}.{name}" for module, names in REPLIES.items() for name in names.split()]
    lists = {
        "CHANNELS": ({purpose.name for purpose in PURPOSES}, CHANNELS),
        "CHANNELS (if it opens a channel) or REPLIES": (messages(), declared_messages),
        "JOB_OPERATIONS": (fleet_jobs.READING | fleet_jobs.STEERING | fleet_jobs.WRITING, JOB_OPERATIONS),
        "JOB_ORDERS": (get_args(get_type_hints(Order)["verb"]), JOB_ORDERS),
        "TERMINAL_ORDERS": (orders.RIGHTS, TERMINAL_ORDERS),
    }
    problems = []
    for table, (in_code, in_table) in lists.items():
        problems += [f"add {name!r} to {table}" for name in sorted(set(in_code) - set(in_table))]
        problems += [f"remove {name!r} from {table}" for name in sorted(set(in_table) - set(in_code))]
    in_code = items()
    for file in sorted(in_code.keys() | ITEMS.keys()):
        checks, effects = in_code.get(file, []), ITEMS.get(file, [])
        if len(checks) != len(effects):
            problems.append(f"ITEMS[{file!r}] needs {len(checks)} effects, one for each inbox item of that file")
        elif checks != [isinstance(effect, Guarded) for effect in effects]:
            problems.append(f"in {file}, exactly the Guarded questions of ITEMS must have `effect` or `passes_words`")
    return problems


HOW = """Another machine can call or answer this, so declare its effect in tests/process/web/rights/declared.py:
a Free effect if any member may cause it, else Guarded(RIGHT, FILE), where FILE has a test in which a machine without
that right is refused.
"""
