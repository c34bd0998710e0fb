"""The field ``actions`` of inbox items, tasks and lessons, and the rights that an answer needs."""

from __future__ import annotations

import copy
from collections.abc import Collection, Mapping
from typing import Any

from node.base import replies
from node.base.agents.hook_dialogs import choice_skips_hooks, escape_skips_hooks
from node.base.agents.parts import prompts
from node.base.messages.inbox import DECISION, DIALOG, EITHER, INSIDE, SCREEN
from node.inbox.daily_raise import USED_UP
from node.inbox.items import offers
from node.inbox.items.call_text import ACCEPT_EDITS
from node.inbox.items.ticks import takes_ticks
from node.inbox.sources.questions import chosen
from node.learning.lessons.wording import RULE, in_words, is_unused
from node.limits.quota.question import WAIT
from node.tasks.state.task import FINAL
from node.terminals.rows import action
from node.web.tokens import ALLOW_ASKED, CHOOSE, EDITS, FULL, ORDINARY_ONLY, SPEND, START

Row = Mapping[str, Any]

_ANSWERS = {
    "allow": "allow",
    "always": "always",
    "lasting": "always",
    "edits": "edits",
    "deny": "deny",
    "answer": "answer",
    "pick": "answer",
}
"""The kinds of answers, each with the one whose rights it needs; any other is refused. ``lasting`` is a mode or a
lasting choice that the agent offers, and ``pick`` has choices without own words.
"""
_TO_LET_IT = "; to let it, see on the machine: hivemesh dashboard phone set --help"
_REFUSALS = {
    "read_only": "this login cannot answer; use `hivemesh dashboard` or `hivemesh inbox`",
    "unknown": "this answer cannot be given here; use `hivemesh inbox`",
    "machine_only": "a phone cannot give this answer; on one of your machines, run: hivemesh inbox",
    "skips_rules": "this answer could let the agent run without your rules, so a phone cannot give it; use a machine",
    "relay_dangerous": (
        "through a relay, a phone cannot allow a dangerous call, an unreadable one, or one that a "
        "repository's rule, a limit or a claim asks about; use one of your machines"
    ),
    "relay_sandbox": "through a relay, a phone lets only agents in a sandbox begin; use one of your machines",
    "raised_today": USED_UP,
    "say": f"this phone may not write to agents{_TO_LET_IT}",
    ALLOW_ASKED: f"this phone may not allow what your rules ask about{_TO_LET_IT}",
    START: f"this phone may not start agents{_TO_LET_IT}",
    SPEND: f"this phone may not raise a limit{_TO_LET_IT}",
    EDITS: f"this phone may not accept edits{_TO_LET_IT}",
}
"""The sentence for each obstacle. The page has its own words for them."""


def answer_kind(sent: Row) -> str:
    """Name an answer by the rights that it needs, given the fields that are posted."""
    mode = sent.get("mode") or "manual"
    also = sent.get("also") or ""
    if sent.get("always") or ((also or mode != "manual") and sent["answer"] != "allow"):
        return "always"
    if mode not in ("manual", ACCEPT_EDITS) or also not in ("", prompts.EDITS):
        return "lasting"
    if also or mode == ACCEPT_EDITS:
        return "edits"
    if sent["answer"] in ("allow", "deny"):
        return str(sent["answer"])
    if sent["answer"] == offers.CHOOSE and sent.get("choices") and not any(sent.get("words", ())):
        return "pick"
    return "answer"


def answer_refusal(rights: Collection[str], item: replies.InboxItem, do: str, words: str = "") -> str | None:
    """Return the sentence that says why a token may not give an answer, or None."""
    obstacle = _obstacle(rights, item, do, words)
    return obstacle and _REFUSALS[obstacle]


def _obstacle(rights: Collection[str], item: replies.InboxItem, do: str, words: str = "") -> str | None:
    """Name what keeps a token from giving an answer, or return None.

    With the right ``answer`` alone one may deny, and allow a tool call once. Words reach the agent as a ``say`` does,
    an allowed task is work that starts, and any other yes lasts.

    Args:
        rights: The token's rights.
        item: The inbox item.
        do: The name of one of its actions, or the result of :func:`answer_kind`.
        words: The answer, or the reason for a denial.
    """
    if "answer" not in rights:
        return "read_only"
    if do not in _ANSWERS:
        return "unknown"
    is_consented = _is_consented(rights, item, do, words)
    do = _ANSWERS[do]
    if ORDINARY_ONLY in rights and item.get("dangerous") and do != "deny":
        if not item.get("by_own_rules"):
            return "relay_dangerous"
        if ALLOW_ASKED not in rights:
            return ALLOW_ASKED
    if "always" not in rights and item.get("mode") == SCREEN and _skips_hooks(item, do, words):
        return "skips_rules"
    if is_consented:
        return None
    if item.get("starts") and do != "deny" and "always" not in rights:
        return _start_refusal(rights, item)
    if item.get("says") and item.get("mode") == DECISION and do in ("allow", "answer"):
        return None if "say" in rights else "say"
    if item.get("raises_limit") and do == "allow" and not words and "always" not in rights:
        return _spend_refusal(rights, item)
    accepts_edits = do == "edits" or (do == "allow" and item.get("wakes"))
    if accepts_edits and item["kind"] == "permission" and "always" not in rights:
        return _edits_refusal(rights, item)
    yes = {"permission": "answer", "task": "work"}.get(item["kind"], "always")
    needed = {"always": "always", "edits": "always", "allow": yes}.get(do, "answer")
    has_words = do == "answer" or bool(words)
    if do == "answer" and item["kind"] == "permission":
        needed = "always"  # The words name a choice of a terminal's dialog, which can be a lasting yes.
    if needed not in rights or (has_words and "always" not in rights and _is_order(item, words)):
        return "machine_only"
    if has_words and "say" not in rights:
        return "say"
    return None


def _is_consented(rights: Collection[str], item: replies.InboxItem, do: str, words: str) -> bool:
    """Return whether an answer is one of those that ``full`` or ``choose`` adds."""
    if FULL in rights and do == "lasting":
        return item["kind"] == "permission"
    if FULL in rights and item.get("mode") == SCREEN:
        return do in ("answer", "pick")
    if CHOOSE not in rights:
        return False
    if item.get("starts") == EITHER and (do == "allow" or (do in ("answer", "pick") and words)):
        return chosen(tuple(item.get("options") or ()), True, words)[0] == WAIT
    if item.get("rest"):  # It is more than a question, as when Codex asks for a permission in that form.
        return False
    # A delegated agent's question has no mode.
    return do == "pick" and item["kind"] == "question" and item.get("mode") in (DIALOG, None)


def _skips_hooks(item: replies.InboxItem, do: str, words: str) -> bool:
    """Check an answer to a terminal's dialog here, since the terminal's machine does not know that a phone gave it."""
    from node.terminals.picture.dialog import Dialog

    agent = item.get("agent") or ""
    text = item.get("command") or ""
    if do == "deny":
        return escape_skips_hooks(agent, text)
    if not words:
        return False
    labels = tuple(choice["label"] for question in item.get("asked", ()) for choice in question["choices"])
    picked = Dialog(text, labels).choice(words)
    return choice_skips_hooks(agent, text, "" if picked is None else labels[picked])


def _start_refusal(rights: Collection[str], item: replies.InboxItem) -> str | None:
    if START not in rights:
        return START
    if ORDINARY_ONLY in rights and item["starts"] not in (INSIDE, EITHER):
        return "relay_sandbox"
    return None


def _edits_refusal(rights: Collection[str], item: replies.InboxItem) -> str | None:
    if item.get("wakes") and "say" not in rights:
        return "say"
    return None if EDITS in rights else EDITS


def _spend_refusal(rights: Collection[str], item: replies.InboxItem) -> str | None:
    if SPEND not in rights:
        return SPEND
    return "raised_today" if ORDINARY_ONLY in rights and item["raised_today"] else None


def _is_order(item: replies.InboxItem, words: str) -> bool:
    """Return whether words for an item do more than reach an agent.

    They press keys in a terminal's dialog, accept or edit a lesson, and approve a plan. Where a job's step asks, the
    word ``accept`` takes its result as it is.
    """
    if item["kind"] not in ("question", "permission", "task") or item.get("mode") == "screen":
        return True
    options = tuple(item.get("options") or ())
    return "retry" in options and chosen(options, True, words)[0] == "accept"


def _may_only_pick(rights: Collection[str], item: replies.InboxItem) -> bool:
    """Return whether a token can answer an agent's questions by their choices, but not in its own words."""
    if item.get("starts") or not answer_refusal(rights, item, "answer") or answer_refusal(rights, item, "pick"):
        return False
    return all(question["choices"] for question in item["asked"])


def with_item_actions(row: replies.InboxItem, rights: Collection[str]) -> replies.InboxItem:
    """Narrow the actions of an inbox item to the rights of a token."""
    actions = []
    for offered in row["actions"]:
        narrowed = offered.copy()
        do = answer_kind(offered["send"]) if offered["do"] in ("mode", "also") else offered["do"]
        if do == "answer" and _may_only_pick(rights, row):
            row = {**row, "asked": [{**question, "words": None} for question in row["asked"]]}
        elif not offered["refused"] and (obstacle := _obstacle(rights, row, do)):
            narrowed["obstacle"] = obstacle
            narrowed["refused"] = _REFUSALS[obstacle]
            for more in (("say",), (ALLOW_ASKED,), (START,), (SPEND,), (EDITS,), ("say", EDITS)):
                if not answer_refusal({*rights, *more}, row, do):
                    narrowed.setdefault("lacks", more[0])
        if do == "deny" and offered["needs"] == "text" and answer_refusal(rights, row, do, "a reason"):
            narrowed["needs"] = None
        actions.append(narrowed)
    if "always" not in rights and takes_ticks(row):  # Messages stay on their machine.
        asked = copy.deepcopy(row["asked"])
        for choice in (choice for question in asked for choice in question["choices"]):
            choice.pop("quotes", None)
        row = {**row, "asked": asked}
    if row.get("wakes") and row["kind"] == "proposal" and "say" not in rights:
        row = {**row, "effect": "This phone may not write to agents, so each stopped session then gets an item."}
    return {**row, "actions": actions}


def with_task_actions(row: replies.Task) -> replies.Task:
    """Add its actions to a task."""
    actions = (
        []
        if row["state"] in FINAL
        else [action("cancel", "Cancel", "confirm", "it is being cancelled" if row.get("cancel_requested") else None)]
    )
    if row["state"] not in FINAL and row["kind"] != "terminal":
        actions.append(action("stop", "Stop", "confirm", actions[0]["refused"]))
    if row["kind"] == "agent":
        refused = (
            "the agent is still working; write when it has ended"
            if row["state"] not in FINAL
            else None
            if row["session"]
            else "its conversation was not kept; start a new task"
        )
        actions.append(action("say", "Send a message", "text", refused))
    if (row.get("result") or {}).get("files_changed"):
        actions.append(action("diff", "Show the changes"))
    return {**row, "actions": actions}


def with_lesson_actions(row: Row) -> dict[str, Any]:
    """Add its words and its actions to a lesson."""
    row = in_words(row)
    is_settled = row["state"] == "accepted" or (
        row["state"] == "mine" and row["listed_as"] != RULE and not is_unused(row)
    )
    accept = [] if is_settled else [action("accept", "Accept", "confirm")]
    return {**row, "actions": [*accept, action("forget", "Forget", "confirm")]}
