"""Conceals the secrets in the transcripts' paths that release 0.1.0 stored in ``sessions.db``."""

from mesh.base.db import Connection
from node.sessions.transcripts.stored_paths import concealed


def conceal_paths(connection: Connection) -> None:
    """Rewrite the paths of the files that a step of the schema has marked for reading again, by a size of 0."""
    for (path,) in list(connection.execute("SELECT path FROM files WHERE size=0")):
        if concealed(path) != path:
            connection.execute("UPDATE OR IGNORE files SET path=? WHERE path=?", (concealed(path), path))
