"""Changes to Claude Code's files: exported lessons, and offers between the machines of one person.

An approval is exported without wildcards, because Claude Code's ``*`` also matches dangerous options. Only a command on
this machine deletes an exported denial, so that no other machine can lift it.

Nothing with a secret, hidden characters, a binary file or a link is sent, and no received file becomes executable.
Files are replaced atomically, and their earlier versions are kept for ``--undo``.
"""
