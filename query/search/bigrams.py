"""Search terms for languages written without blanks: text is split into pairs of neighbouring characters (bigrams).

Words of Chinese, Japanese or Thai cannot be told apart without a dictionary, and the full-text index would take a whole
sentence for one word. Korean has blanks, but attaches particles to its words, so it is split too.
"""

from __future__ import annotations

import re
import unicodedata

_KANA = "\u3041-\u309f"
_CHARACTERS = (
    # Han, katakana
    "\u3005\u3007\u30a1-\u30fa\u30fc-\u30ff\u31f0-\u31ff\u3400-\u4dbf\u4e00-\u9fff\uf900-\ufaff\U00020000-\U0003ffff"
    "\u1100-\u11ff\uac00-\ud7af"  # Hangul
    "\u0e01-\u0e2e\u0e30-\u0e4e\u0e81-\u0ece\u1000-\u103f\u1050-\u109f\u1780-\u17d3"  # Thai, Lao, Burmese, Khmer
)
_HANGUL = re.compile("[\u1100-\u11ff\uac00-\ud7af]")
_HANGUL_PAIRS_MAX = 2
"""Bigrams of a Korean word in a question; after them mostly endings follow, which differ from text to text."""
_RUN = re.compile(f"[{_CHARACTERS}{_KANA}]+")
_KATAKANA = re.compile("[\u30a1-\u30fa][\u30a1-\u30fa\u30fc]+")
_KANA_RUN = re.compile(f"[{_KANA}]+")

_ASKING_TEXT = """
为什么 怎么样 怎么 怎样 如何 什么是 是什么 什么 哪些 哪个 在哪里 哪里 是否 可以 能否 请问 多少 的 了 吗 呢
為什麼 怎麼樣 怎麼 怎樣 什麼是 是什麼 什麼 哪個 在哪裡 哪裡 是否 請問 嗎
何故 教えて 何
무엇인가요 무엇 어떻게 어디에서 어디 언제 어떤 인가요 하나요 합니까 입니까 있나요 되나요 됩니까 해야
อย่างไร ยังไง อะไร ทำไม ที่ไหน เมื่อไร หรือไม่
"""
_ASKING = re.compile("|".join(unicodedata.normalize("NFKC", words) for words in _ASKING_TEXT.split()))
"""Words that only ask, longest first: they would count as content of the question."""


def split_runs(text: str) -> str:
    """Replace text without blanks by its bigrams, for the index.

    The last character of a run also stands alone, so that each character starts one piece and is found by a prefix.

    Args:
        text: Text in normal form NFKC.
    """
    return text if text.isascii() else _RUN.sub(lambda run: f" {' '.join(_pieces(run[0], last=True))} ", text)


def split_question(text: str, *, is_whole: bool = False) -> list[list[str]]:
    """Split a question into words; text without blanks becomes the bigrams of its content words.

    Args:
        text: Text in normal form NFKC.
        is_whole: Keep hiragana and the words that only ask.

    Returns:
        Words and runs in order: a list of one word, or of the bigrams of one run.
    """
    if text.isascii():
        return [[text]]
    content = text if is_whole else _KATAKANA.sub(r" \g<0> ", _KANA_RUN.sub(" ", _ASKING.sub(" ", text)))
    found: list[list[str]] = []
    at = 0
    for run in _RUN.finditer(content):
        found += [[content[at : run.start()]], _pieces(run[0], last=False)]
        at = run.end()
    return [*found, [content[at:]]]


def loanwords(text: str) -> list[str]:
    """Return each longer katakana word as the phrase of its bigrams, without the long vowel that only some write at its
    end.
    """
    words = dict.fromkeys(word.rstrip("\u30fc") for word in _KATAKANA.findall(text))
    return [" ".join(_pieces(word[:16], last=False)) for word in words if len(word) > 2]


def has_run(text: str) -> bool:
    """Return whether a text contains a script that is split into bigrams."""
    return not text.isascii() and _RUN.search(text) is not None


def is_run(word: str) -> bool:
    """Return whether a search term is a piece of text without blanks."""
    return bool(_RUN.match(word))


def _pieces(run: str, *, last: bool) -> list[str]:
    """Split a run into bigrams without combining marks, at which the full-text index would split words."""
    run = run if run.isalnum() else "".join(character for character in run if character.isalnum())
    pairs = [run[at : at + 2] for at in range(len(run) - 1)]
    if last or not pairs:
        return [*pairs, run[-1:]]
    return pairs[:_HANGUL_PAIRS_MAX] if _HANGUL.match(run) else pairs
