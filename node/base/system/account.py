"""The account that runs this process."""

from __future__ import annotations

import getpass
import os


def user_name() -> str:
    """Return the account's name, or one made of its number."""
    try:
        return getpass.getuser()
    except (KeyError, OSError):  # An account without a name, as in a container; KeyError before Python 3.13.
        return f"user{os.getuid()}"
