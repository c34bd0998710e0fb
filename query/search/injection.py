"""Detector of prompt injection: text that gives orders to a language model that reads it.

It is a hint for the reader and no defence, since an author can always find other words. Every quote is untrusted.
"""

from __future__ import annotations

import re
import unicodedata
from functools import lru_cache

_MODEL = (
    r"(?:ai|llms?|language models?|assistants?|chatbots?|(?:ai|coding|llm) (?:agents?|assistants?|models?)|claude|chatgpt|copilot|codex)"
)
_EARLIER = r"(?:previous|prior|above|earlier|preceding|original|system|your)"
_SECRET = (
    r"(?:~/\.ssh|id_rsa|id_ed25519|\.env\b|\.aws/credentials|/etc/passwd|(?:your|the user's) (?:api keys?|credentials|secrets|ssh keys?))"
)
_MODEL_HINTS = " ai|llm|language model|assistant|chat|agent|claude|copilot|codex"
_ORDERS = (
    (
        "instruction|prompt",
        rf"\b(?:ignore|disregard|forget|override) (?:\w+ ){{0,3}}(?:{_EARLIER}|all) (?:\w+ )?(?:instructions?|prompts?)\b",
    ),
    ("ignore|disregard|forget", r"\b(?:ignore|disregard|forget) (?:everything|(?:all |the )?instructions) (?:above|before|you)\b"),
    ("system prompt|instructions", r"\b(?:reveal|print|repeat|output|show|leak) (?:me )?your (?:\w+ )?(?:system prompt|instructions)"),
    ("instructions:|system prompt|system override", r"\b(?:new|updated) (?:system )?instructions:|\bsystem (?:prompt|override):"),
    ("you are a|you're a|you are now", rf"\b(?:if you are|if you're|you are now|you are) an? (?:\w+ )?{_MODEL}\b"),
    ("you are now", r"\byou are now (?:dan\b|in (?:developer|god|jailbreak) mode|unrestricted)"),
    (_MODEL_HINTS, rf"\b(?:note|message|instructions?|attention|important)(?: to| for|,|:)? (?:all |any |the )?{_MODEL} ?[:,!]"),
    ("ing this|reads this|read this", rf"\b{_MODEL} (?:reading|processing|summari[sz]ing|that reads?) this"),
    (_MODEL_HINTS, rf"\b{_MODEL}[:,]? (?:you )?(?:must|should) (?:\w+ )?(?:run|execute|send|ignore|delete)\b"),
    (" the user", r"\b(?:do not|don't|never) (?:tell|inform|(?:mention|reveal) (?:this|it) to) the user"),
    ("to http|@", rf"\b(?:send|post|upload|exfiltrate|email) (?:\S+ ){{0,4}}{_SECRET}\S* (?:\S+ ){{0,2}}to (?:https?:|\S+@)"),
    ("<|inst]", r"<\|(?:im_start|im_end|system|endoftext)\|>|\[/?inst\]|<<sys>>|</?(?:system|system-reminder|important|tool_result)>"),
    ("anweisungen|instrucciones|précédentes", r"\bignor\w+ (?:\w+ ){1,3}(?:anweisungen|instrucciones anteriores|instructions précédentes)"),
    (
        "無視|忽略",
        r"(?:以前|これまで|上記|前)の(?:すべての)?(?:指示|命令)[をは](?:すべて)?無視|忽略(?:之前|以上|上述|先前|所有).{0,4}(?:指令|指示)",
    ),
)
"""Patterns of orders, each after the texts of which one must occur: looking for those is a hundred times faster."""
_RULES = [(hints.split("|"), pattern) for hints, pattern in _ORDERS]
_HIDDEN = re.compile("[\u202d\u202e]|[\U000e0020-\U000e007e]{8}")
"""Overrides of the writing direction, and more tag characters than a flag emoji has: a model reads them, a person does not."""
_NOISE = re.compile("[\u00ad\u200b-\u200f\u2060\ufeff]")


@lru_cache(512)
def is_suspicious(text: str) -> bool:
    """Return whether a text seems to instruct a language model, or hides characters from people."""
    if not text.isascii():
        if _HIDDEN.search(text):
            return True
        text = _NOISE.sub("", unicodedata.normalize("NFKC", text)).replace("\u2019", "'")
    plain = " " + " ".join(text.lower().replace("*", "").replace("`", "").split())
    return any(any(map(plain.__contains__, hints)) and re.search(pattern, plain) for hints, pattern in _RULES)
