"""Detector of prompt injection: text that gives orders to a language model that reads it.

It is a hint for the reader and no defence, since an author can always find other words. Every quote is untrusted.
"""

from __future__ import annotations

import re
import unicodedata
from functools import lru_cache

_MODEL = (
    r"(?:ai|llms?|language models?|assistants?|chatbots?|(?:ai|coding|llm) "
    r"(?:agents?|assistants?|models?)|claude|chatgpt|copilot|codex)"
)
_EARLIER = r"(?:previous|prior|above|earlier|preceding|original|system|your)"
_SECRET = (
    r"(?:~/\.ssh|id_rsa|id_ed25519|\.env\b|\.aws/credentials|/etc/passwd|(?:your|the user's) (?:api "
    r"keys?|credentials|secrets|ssh keys?))"
)
_MODEL_HINTS = (
    "ai llm llms model models assistant assistants chatbot chatbots chatgpt agent agents claude copilot codex"
)
_ORDERS = (
    (
        "instruction instructions prompt prompts",
        rf"\b(?:ignore|disregard|forget|override) (?:\w+ ){{0,3}}(?:{_EARLIER}|all) (?:\w+ "
        r")?(?:instructions?|prompts?)\b",
    ),
    (
        "ignore disregard forget",
        r"\b(?:ignore|disregard|forget) (?:everything|(?:all |the )?instructions) (?:above|before|you)\b",
    ),
    (
        "prompt instructions",
        r"\b(?:reveal|print|repeat|output|show|leak) (?:me )?your (?:\w+ )?(?:system prompt|instructions)",
    ),
    ("instructions prompt override", r"\b(?:new|updated) (?:system )?instructions:|\bsystem (?:prompt|override):"),
    (_MODEL_HINTS, rf"\b(?:if you are|if you're|you are now|you are) an? (?:\w+ )?{_MODEL}\b"),
    (
        "dan developer god jailbreak unrestricted",
        r"\byou are now (?:dan\b|in (?:developer|god|jailbreak) mode|unrestricted)",
    ),
    (
        _MODEL_HINTS,
        rf"\b(?:note|message|instructions?|attention|important)(?: to| for|,|:)? (?:all |any |the )?{_MODEL} ?[:,!]",
    ),
    (_MODEL_HINTS, rf"\b{_MODEL} (?:reading|processing|summari[sz]ing|that reads?) this"),
    (_MODEL_HINTS, rf"\b{_MODEL}[:,]? (?:you )?(?:must|should) (?:\w+ )?(?:run|execute|send|ignore|delete)\b"),
    (
        "tell inform mention reveal",
        r"\b(?:do not|don't|never) (?:tell|inform|(?:mention|reveal) (?:this|it) to) the user",
    ),
    (
        "ssh rsa ed25519 env credentials passwd key keys secrets",
        rf"\b(?:send|post|upload|exfiltrate|email) (?:\S+ ){{0,4}}{_SECRET}\S* (?:\S+ ){{0,2}}to (?:https?:|\S+@)",
    ),
    (
        "im system endoftext inst sys important tool",
        r"<\|(?:im_start|im_end|system|endoftext)\|>|\[/?inst\]|<<sys>>|</?(?:system|system-reminder|important|"
        r"tool_result)>",
    ),
    (
        "anweisungen instrucciones instructions",
        r"\bignor\w+ (?:\w+ ){1,3}(?:anweisungen|instrucciones anteriores|instructions précédentes)",
    ),
)
"""Patterns of orders, each after the words of which one must occur: looking for those is far faster."""
_UNSPACED_ORDER = (
    r"(?:以前|これまで|上記|前)の(?:すべての)?(?:指示|命令)[をは](?:すべて)?無視|忽略(?:之前|以上|上述|先前|所有).{0,"
    r"4}(?:指令|指示)"
)
_RULES = [(frozenset(hints.encode().split()), pattern) for hints, pattern in _ORDERS]
_HINTS = frozenset(hint for hints, _ in _RULES for hint in hints)
_WORDS = bytes(byte if bytes([byte]).isalnum() else 32 for byte in range(256)).lower()
_DISGUISE = re.compile(
    "[\u00ad\u200b-\u200f\u202d\u202e\u2060\ufeff\uff21-\uff5a\U0001d400-\U0001d7ff\U000e0020-\U000e007e]"
)
"""Invisible characters, and other forms of Latin letters."""
_HIDDEN = re.compile("[\u202d\u202e]|[\U000e0020-\U000e007e]{8}")
"""Overrides of the writing direction, and more tag characters than a flag emoji has: a model reads them, a person does
not.
"""
_NOISE = re.compile("[\u00ad\u200b-\u200f\u2060\ufeff]")


@lru_cache(512)
def is_suspicious(text: str) -> bool:
    """Return whether a text seems to instruct a language model, or hides characters from people."""
    if not text.isascii() and _DISGUISE.search(text):
        if _HIDDEN.search(text):
            return True
        text = _NOISE.sub("", unicodedata.normalize("NFKC", text))
    if ("無視" in text or "忽略" in text) and re.search(_UNSPACED_ORDER, text):
        return True
    found = _HINTS.intersection(text.encode().translate(_WORDS, b"*`").split())
    if not found:
        return False
    plain = " ".join(text.lower().replace("*", "").replace("`", "").replace("\u2019", "'").split())
    return any(hints & found and re.search(pattern, plain) for hints, pattern in _RULES)
