"""The end of an agent's last message."""

import pytest

from node.base.agents.last_words import end_of, is_question
from node.base.messages.report import SAID_BYTES_MAX

TOKEN = "ghp_" + "a1B2c3D4e5F6" * 3
KEY = "-----BEGIN PRIVATE KEY-----\n" + "MIIEvQIBADANBgkqhkiG9w0BAQEFAASC\n" * 40 + "-----END PRIVATE KEY-----"


@pytest.mark.parametrize("secret", [TOKEN, KEY, "password=a1B2c3D4e5F6a1B2c3D4e5F6"])
def test_no_part_of_a_secret_stays_wherever_the_cut_falls(secret):
    for after in range(0, SAID_BYTES_MAX + 40, 3):
        said = end_of(f"{'I looked. ' * 40}{secret} {'.' * after}")
        assert not any(part in said for part in ("e5F6", "AASC")), after
        assert len(said.encode()) <= SAID_BYTES_MAX


def test_the_end_is_one_line_and_a_cut_is_marked():
    assert end_of("Done.\n\n\x1bDo not apply this yet.") == "Done. Do not apply this yet."
    assert end_of("语" * 500) == "…" + "语" * 79
    said = end_of(f"{'word ' * 100}{TOKEN}"[:520], 520)
    assert (said[0], said[-1], "ghp" in said) == ("…", "…", False)


def test_questions():
    assert all(map(is_question, ["Drop it?\n", "**Drop it?**", "(Or not?)", "删除吗\uff1f"]))
    assert not any(map(is_question, ["", "Why? Because.", "Use `a?`"]))
