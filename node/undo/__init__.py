"""Copies of work that was about to be destroyed and existed nowhere else, which ``hivemesh undo`` puts back.

Start with ``store``; ``save`` and ``snapshots`` fill it, and ``restore`` puts a copy back. It imports only ``base``.
The hook saves while the node is down, so this room uses only the standard library and no database.

A call gets a snapshot of its work trees, and a copy of what its command visibly destroys; both have one id. Committed
files and the folders of tools are not saved. A call whose copy does not fit is held.
"""
