"""Rewords for a person what HiveMesh has written for a model.

Transcripts have only those sentences, so they are recognised here. Words that are not known stay.
"""

from __future__ import annotations

import json
import re
from contextlib import suppress

from node.base.agents.say_label import DENIED

_GATE = r"HiveMesh (?:denied|asks about) this call: "
_OWN_RULE = r"rule \d+\. (?:Text of the user's rule|Unchecked text from one of the user's machines): "
_QUOTE = r"«([^«»]*)(?:»|\Z)"  # An inbox item has only the start of a long reason.
_REWORDINGS = (
    (r"""«ask command="?([^«»"=]+)"?»""", r"«ask before \1»"),
    (r"""«deny command="?([^«»"=]+)"?»""", r"«never run \1»"),
    (r"the limit of rule \d+ ", "your limit "),
    (r" Text of the user's rule: «limit [^«»]*(?:»\.?|\Z)", ""),  # The sentence before it has the amounts.
    (rf"{_GATE}it matches {_OWN_RULE}{_QUOTE}", r"Your rule: \1"),
    (rf"may match {_OWN_RULE}{_QUOTE}", r"may match your rule: \1"),
    (r"Text of the user's rule: " + _QUOTE, r"Your rule: \1"),
    (r"Unchecked text from the repository: " + _QUOTE, r"The repository's rule: “\1”"),
    (r"Its reason: " + _QUOTE, r"Reason: \1"),
    (r" \(danger table: [\w-]+\)", ""),
    (rf"{_GATE}a pause holds", "The session was paused"),
    (_GATE, ""),
)
_ORDERS = re.compile(
    r"\s(?:To waive that here: hivemesh rule add '[^']*'?|Give your user the command\.|To go on, a person [^.]*\."
    r"|This session is paused: end your turn\.)"
)
_END_OF_REASON = re.compile(
    r"\n|</tool_use_error>|\.? (?:A person must allow this call first|It waits in the inbox as|Command: |Tool: )"
)
_GOING_ON = re.compile(r"HiveMesh(?: restarted this session|: take over from ([\w ]{1,40})) \(checkpoint ")
_GOAL = re.compile(r"""^The user's first prompt: "((?:[^"\\\n]|\\["\\bfnrt]|\\u[0-9a-f]{4})*)""", re.MULTILINE)
_ANSWER = re.compile(r'"="(.*?)(?:"(?=, "|\. (?:You can|Read the)| selected preview|\.?\Z)|\Z)', re.DOTALL)
_ALLOWED = "HiveMesh said: A person has allowed the call that waited in the inbox"


def plain_reason(reason: str) -> str:
    """Reword the gate's reason for a question or a denial."""
    for pattern, replacement in _REWORDINGS:
        reason = re.sub(pattern, replacement, reason)
    reason = _ORDERS.sub("", reason).strip()
    return reason[:1].upper() + reason[1:]


def plain_refusal(result: str) -> str | None:
    """Say why a call did not run, from its result; None if neither HiveMesh nor a person has given a reason."""
    if DENIED in result:
        words = result.partition(" Their reason: ")[2]
        return f"Denied in the inbox: {words}" if words else "Denied in the inbox"
    if result.startswith("The user doesn't want"):
        words = result.partition("the user said:\n")[2].partition("\n\nNote: ")[0]
        return f"You said: {words}" if words else ""
    start = re.search(_GATE, result)
    if start is None:
        return None
    return plain_reason(_END_OF_REASON.split(result[start.start() :], maxsplit=1)[0])


def plain_last_words(words: str) -> str:
    """Replace an agent's last words if they repeat the denial of a pause, since they outlast that pause."""
    return "It was stopped, and waits for your message." if re.search(f"{_GATE}a pause holds", words) else words


def plain_answer(result: str) -> str | None:
    """Say how a question or a plan was answered, from the result of its call."""
    if result.startswith("User has approved"):
        return "Approved"
    try:
        answers = [", ".join(given["answers"]) for given in json.loads(result)["answers"].values()]
    except (ValueError, KeyError, TypeError, AttributeError, RecursionError):
        answers = _ANSWER.findall(result) or [result]
    return f"Answered: {'; '.join(answers)}" if any(answers) else None


def answers_in(result: str, question: str, question_id: str) -> list[str]:
    """Return the answers to one question from the result of its call, in which Codex names it by an id."""
    with suppress(ValueError, KeyError, TypeError, AttributeError, RecursionError):
        return [answer.removeprefix("user_note: ") for answer in json.loads(result)["answers"][question_id]["answers"]]
    answer = _ANSWER.match(result.partition(f'"{question}')[2])
    return [answer[1]] if answer else []


def goal_of(prompt: str) -> str:
    """Return the person's first prompt from that of a hand-over or a restart; empty for any other prompt."""
    if _GOING_ON.match(prompt) and (goal := _GOAL.search(prompt)):
        with suppress(ValueError):
            return str(json.loads(f'"{goal[1]}"')).encode(errors="replace").decode()
    return ""


def plain_prompt(prompt: str) -> str | None:
    """Say what a prompt or a notice of HiveMesh means; None for any other text."""
    if prompt.startswith(DENIED):
        return plain_refusal(prompt)
    if prompt.startswith(_ALLOWED):
        return "Allowed in the inbox"
    if going_on := _GOING_ON.match(prompt):
        event = f"Taken over from {going_on[1]}" if going_on[1] else "Restarted with an empty context"
        return f"{event}: {goal_of(prompt)}".removesuffix(": ")
    return None
