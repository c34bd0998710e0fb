"""The login that a task was given is masked in what it writes."""

from __future__ import annotations

from base64 import b64encode
from pathlib import Path

from node.base.system.files import opened_folder
from node.tasks.agent.given_login import record_login, without_login

OLD, NEW = b"the-login-of-the-first-start", b"a-renewed-login-of-the-second"


def test_the_logins_of_all_starts_are_masked_but_no_word_that_serves_as_a_key(tmp_path: Path):
    with opened_folder(tmp_path) as at:
        assert without_login(at, OLD) == OLD
        record_login(at, [OLD, b"ollama"])
        record_login(at, [NEW])
        assert without_login(at, b"ollama %s %s" % (OLD, NEW)).split() == [b"ollama", b"*" * len(OLD), b"*" * len(NEW)]
        assert b64encode(OLD)[:16] not in without_login(at, b64encode(OLD))
