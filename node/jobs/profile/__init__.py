"""Profiles of repositories, and the table of models.

Test commands are tried in this order: those of CI files, recipes of a Makefile or justfile, the usual commands of each
manifest, and those in ``AGENTS.md`` or ``CLAUDE.md``. If the install works but none passes, a read-only agent proposes
one. Steps later go only to platforms on which the command has passed.

A repository's commands are untrusted. Without a sandbox they are proposed untried, and a profile from another machine
needs confirmation unless that machine may run commands here.

The making of a profile:

1. CI files and manifests give candidates (``detect.candidates``), which are proved by tasks (``proof``, ``detection``).
2. The proposal waits in the inbox, and jobs for its use (``profiles``). Another machine copies the result (``remote``).
"""
