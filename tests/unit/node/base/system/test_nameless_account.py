"""An account without a name, as in a container."""

from __future__ import annotations

import os
import pwd

import pytest

from node.base.system.account import user_name


def test_it_is_named_by_its_number(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("LOGNAME", "USER", "LNAME", "USERNAME"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setattr(pwd, "getpwuid", {}.__getitem__)
    assert user_name() == f"user{os.getuid()}"
