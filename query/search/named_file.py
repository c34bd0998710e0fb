"""Questions that are the path of a file. Only the index is asked, so no answer tells whether another file exists."""

from __future__ import annotations

import re
import unicodedata

from mesh.base.db import Connection

_EXTENSIONS = (
    "md|mdx|markdown|rst|txt|adoc|ipynb|pdf|docx?|xlsx?|csv|html|json|toml|ya?ml|ini|cfg|conf|env|pem|sql|sh|"
    "py|[cm]?js|jsx|tsx?|go|rs|[ch]|cpp|hpp|cs|java|kt|php|rb|swift"
)
_QUESTION = re.compile(r"""(?i)(?:what(?: is|'s) in |show (?:me )?)?["'`]?([\w.~@+/\\-]{1,1024}?)["'`]?[?.]?""")
_IN_FOLDER = re.compile(r".*/[^/]*\.[A-Za-z]\w*|.*/\w+file")
_BARE = re.compile(rf".*\.(?:{_EXTENSIONS})|\.env\..*")
_LIBRARY = re.compile(r"[A-Z]\w*\.js|(?:node|vue|next)\.js")


def names_unserved_file(connection: Connection, text: str) -> bool:
    """Return whether a question asks only for a file of which the index has no quote."""
    found = _QUESTION.fullmatch(text.strip())
    if found is None:
        return False
    path = found[1].replace("\\", "/")
    if "/" in path:
        is_path = bool(_IN_FOLDER.fullmatch(path))
    else:
        is_path = bool(_BARE.fullmatch(path)) and not _LIBRARY.fullmatch(path) and not _is_heading(connection, path)
    if not is_path:
        return False
    ending = _comparable(path.removeprefix("./").removeprefix("/"))
    served = connection.execute("SELECT path FROM blob WHERE EXISTS(SELECT 1 FROM span WHERE span.blob = blob.id)")
    return not any(_comparable(str(name)).endswith(ending) for (name,) in served.fetchall())


def _is_heading(connection: Connection, name: str) -> bool:
    """Return whether a name is a topic of its own, such as the method ``Response.json``."""
    return bool(connection.execute("SELECT 1 FROM span WHERE instr(lower(heading), lower(?)) LIMIT 1", (name,)).get)


def _comparable(path: str) -> str:
    return "/" + unicodedata.normalize("NFC", path).casefold()
