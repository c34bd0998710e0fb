"""Seeded questions whose texts and labels look like the layout around them."""

from __future__ import annotations

import random
from typing import Any

PIECES = [
    *("Yes: ", "Yes", "drop", "allow", "deny", "1", "2", "2. ", ", ", ": ", " (one or more)", "\n  - ", "\n2. ", "; "),
    *(" ", "\t", "\r", "\x1b[2J", "\u202e", "\u2028", "e\u0301", "漢", "😀", "\\u{a}", "<b>", "[red]", "--", ")"),
]


def random_questions(seed: int) -> tuple[list[dict[str, Any]], list[list[int]], dict[str, str]]:
    """Return questions as an agent asks them, the numbers that a person chooses, and the answers due to the agent."""
    chance = random.Random(seed)

    def text(least: int = 1) -> str:
        pieces = [*PIECES, chr(chance.randrange(1, 0xD800))]
        return "".join(chance.choices(pieces, k=chance.randint(least, 4)))

    questions, numbers, answers = [], [], {}
    for at in range(chance.randint(1, 3)):
        start, several = text(0), chance.random() < 0.3
        labels = [start + text() for _ in range(chance.randint(2, 4))]
        # Every fourth item is too long for a record, and must be fetched.
        asked = f"{text(0)}{at}{text(0)}" + (" long" * 250 if seed % 4 == 0 and at == 0 else "")
        options = [{"label": label, "description": text(0)} for label in labels]
        questions.append({"question": asked, "multiSelect": several, "options": options})
        numbers.append(sorted(chance.sample(range(1, len(labels) + 1), 2 if several else 1)))
        answers[asked] = ", ".join(labels[number - 1] for number in numbers[-1])
    return questions, numbers, answers
