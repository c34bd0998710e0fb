"""The folder in which a command runs."""

from __future__ import annotations

import os

from mesh.base.errors import Usage


def current_folder() -> str:
    """Return the working folder.

    Raises:
        Usage: It was deleted.
    """
    try:
        return os.getcwd()
    except OSError:
        raise Usage("the current folder no longer exists", hint="change to another one") from None
