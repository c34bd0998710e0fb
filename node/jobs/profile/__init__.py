"""Profiles of repositories, and the table of models.

The making of a profile:

1. CI files and manifests give candidates (``detect.candidates``), which are proved by tasks (``proof``, ``detection``).
2. The proposal waits in the inbox, and jobs for its use (``profiles``). Another machine copies the result (``remote``).
"""
