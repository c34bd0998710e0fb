"""Keeps the login that a task's agent was given out of what the task sends back.

The forms of the login are listed in a file of the task's folder, one a line. So they outlast a restart of the node, and
the script that collects the result can search for them. The file is deleted with the task's home.
"""

from __future__ import annotations

from collections.abc import Iterable

from node.base.system.open_at import overwrite_file, read_file
from node.tasks.executor.mask import forms_of

LOGIN_FORMS = "hidden.login"
"""Name of that file. No folder of ``--with`` can have it, unlike ``login``."""
FORM_BYTES_MIN = 16
"""Shortest form that is searched for. A local server's key is often a word, such as ``ollama``, which files contain."""
FILE_BYTES_MAX = 1 << 20
"""Bytes of the file that are read; past them, the logins of a terminal's oldest starts are forgotten."""


def record_login(at: int, secrets: Iterable[bytes]) -> None:
    """Add secrets to the file in a task's open folder. Pass only those that the task can read anyway."""
    forms = b"\n".join(forms_of(secrets)).splitlines()
    forms += read_file(at, LOGIN_FORMS, FILE_BYTES_MAX).splitlines()
    with overwrite_file(at, LOGIN_FORMS) as file:
        file.writelines(form + b"\n" for form in dict.fromkeys(forms) if len(form) >= FORM_BYTES_MIN)


def without_login(at: int, data: bytes) -> bytes:
    """Mask the login in something that the task of an open folder has written. The length stays, so that data
    which was read up to a limit still counts as too long.
    """
    for form in read_file(at, LOGIN_FORMS, FILE_BYTES_MAX).splitlines():
        data = data.replace(form, b"*" * len(form))
    return data
