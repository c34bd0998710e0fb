"""Recognition of corrections: the sentences in which a person tells an agent how to work.

Most corrections are about the task at hand and never repeat, so only English ones that are worded like a rule are
taken as they are. Others are only chosen, for a model to read.
"""

from __future__ import annotations

import re

from hive.observation.text import scrubbed, without_recalled

MESSAGE_CHARS_MAX = 1_200
"""Characters of a message that can be a correction; a longer one is a new task or pasted text."""
CORRECTION_CHARS_MAX = 600
"""Characters of a correction; a longer one is ignored."""
WHOLE_CHARS_MAX = 300
"""Characters of a message in which the sentences after a rule are taken to say what to do in its place."""

_NOT_TYPED = re.compile(
    r"\A\s*+(?:<task-notification>|The user wants to clarify these questions).*"
    r"|<([a-z]+[_-][\w-]+)[^>]*+>.*?(?:</\1[^>]*+>|\Z)|```.*?(?:```|\Z)|^>[^\n]*+|Message from a rule .*",
    re.DOTALL | re.MULTILINE,
)
_SENTENCE_END = re.compile(r"(?<=[.!?])(?<!\.\.)\s+|\n")
_OPENING = (
    r"(?>(?:no|nope|wait|stop|wrong|actually|ok|okay|hmm|but|and|also|again|please|just|that.s wrong)\b[ ,.:;!-]*+)*+"
)
_RULE = re.compile(
    rf"{_OPENING}(?:(?:(?:you|we) (?:should |must )?)?(?:always|never(?! mind)) \w|(?:don.?t|do not) "
    r"(?!worry|want|know|think|see|care|need|bother)\w"
    r"|(?:you|we) (?:should(?:n.t| not)?|must(?: not)?) (?:be )?(?:use|using|run|running)\b|we (?:don.t |do not )?use "
    r"\w|remember(?: to|:| that)"
    r"|(?:use|run|prefer) .*(?:\binstead|\bnot\b|\bnever\b|rather than|(?<!the )\bfirst\b|\bbefore\b))"
    r"|(?:no|nope|wrong)\b[ ,.:;!-]++(?:please )?(?:use|run|prefer|set|this (?:project|repo))\b|(?:please )?stop "
    r"\w+ing\b"
    r"|.*\b(?:from now on|i (?:already )?told you|next time,)",
    re.IGNORECASE,
)
_COMMAND = re.compile(
    rf"{_OPENING}(?:use|prefer|set|ask|only)\b|.*[,;:] (?:use|never|always|don.t|do not)\b", re.IGNORECASE
)
_FOR_NOW = re.compile(
    r"\?|:\Z|\b(?:yet|for now|right now|this time|anything)\b|(?:n.?t|not) \w+ (?:it|that|this|them)(?: "
    r"in| an? .*)?\W*\Z",
    re.IGNORECASE,
)
_OF_THE_MOMENT = re.compile(
    r"(?:thanks|thank you|ok|okay|good|great|sorry|no|nope|wait|stop)\W*\Z"
    r"|(?:now|go on|go ahead|carry on|continue|try again)\b|.*\b(?:for now|right now|this time)\b",
    re.IGNORECASE,
)
"""Sentences that belong to the conversation, and not to the rule beside them."""
_EXPLANATION = re.compile(
    r"(?:use|prefer|run|ask|only|we(?! need| have to)|our|it|that|this|they|the|there|because|otherwise)\b"
    r"|.*\b(?:instead|every|each)\b",
    re.IGNORECASE,
)
"""Sentences that can give a rule's reason or alternative. Any other may be the task at hand."""
_TASK_BEFORE_RULE = re.compile(r"\A.+(?:[,;]| and| but) (?=(?:from now on|next time),? \w)", re.IGNORECASE)
_LASTING = re.compile(r"\b(?:always|never|from now on|i (?:already )?told you)\b", re.IGNORECASE)
_CUE = re.compile(
    r"\b(?:always|never|again|remember|forgot|missed|every time|next time|in (?:the )?future|going forward"
    r"|why (?:did|are) you|i (?:said|told)|convention|immer|nie(?:mals)?|toujours|jamais|si?empre|nunca|altijd|nooit"
    r"|zawsze|nigdy|всегда|никогда)\b|^(?:no|non|nein|não|нет)\b"
    r"|不要|总是|總是|以后|以後|记住|記住|必ず|常に|今後|ないで|항상|절대|하지 ?마",
    re.IGNORECASE,
)
"""Words with which people state a lasting rule or repeat themselves, in the most used languages."""


def typed_part(message: str) -> str:
    """Remove what a person has pasted into a message, and what programs have added."""
    return _NOT_TYPED.sub("", message).strip()


def may_correct(message: str, *, refused: bool) -> bool:
    """Tell whether a person's message is worth a model's reading; after a No or an interruption, any language is."""
    if len(text := without_recalled(message)) > MESSAGE_CHARS_MAX:
        return False
    typed = typed_part(text)
    return len(typed.encode(errors="replace")) >= 20 and (refused or _CUE.search(typed) is not None)


def is_lasting(correction: str) -> bool:
    """Tell whether a correction says itself that it holds beyond the task at hand."""
    return _LASTING.search(correction) is not None


def correction_untrusted(message: str, *, refused: bool) -> str:
    """Return the redacted correction in a person's message; empty if it states no rule.

    It has the sentences that state a rule. In a short message, those that follow and explain it are kept too.

    Args:
        message: Any text.
        refused: It follows a No or an interruption, after which a plain instruction counts too.
    """
    text = _with_rule(message, refused)
    kept: list[str] = []
    for sentence in _sentences(text):
        if _rules(sentence, refused):
            kept.append(_TASK_BEFORE_RULE.sub("", sentence))
        elif kept and len(text) <= WHOLE_CHARS_MAX and _explains(sentence):
            kept.append(sentence)
    correction = " ".join(kept)
    return correction if len(correction) <= CORRECTION_CHARS_MAX else ""


def stored_corrections(message: str) -> list[str]:
    """List the texts that this or a released version may have stored for a message."""
    text = _with_rule(message, refused=True)
    whole = [one for one in _sentences(text) if not _OF_THE_MOMENT.match(one) or _rules(one, refused=True)]
    return [correction_untrusted(message, refused=True), _rules(text, refused=True), " ".join(whole)]


def _with_rule(message: str, refused: bool) -> str:
    """Return the redacted typed part of a message; empty if it has no rule."""
    text = without_recalled(message)
    if len(text) > MESSAGE_CHARS_MAX:
        return ""
    text = typed_part(text)
    # Redaction is slow, and most messages have no rule.
    return scrubbed(text) if _rules(text, refused) else ""


def _sentences(text: str) -> list[str]:
    return [" ".join(sentence.split()) for sentence in _SENTENCE_END.split(text) if sentence.strip()]


def _explains(sentence: str) -> bool:
    return _EXPLANATION.match(sentence) is not None and not _OF_THE_MOMENT.match(sentence) and "?" not in sentence


def _rules(text: str, refused: bool) -> str:
    sentences = (" ".join(words) for sentence in _SENTENCE_END.split(text) if len(words := sentence.split()) >= 3)
    return " ".join(
        one for one in sentences if (_RULE.match(one) or (refused and _COMMAND.match(one))) and not _FOR_NOW.search(one)
    )
