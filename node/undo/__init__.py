"""Copies of work that was about to be destroyed and existed nowhere else, which ``hivemesh undo`` puts back.

Start with ``store``; ``save`` and ``snapshots`` fill it, and ``restore`` puts a copy back. It imports only ``base``.
The hook saves while the node is down, so this room uses only the standard library and no database.
"""
