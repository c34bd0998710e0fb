"""Copies of work that was about to be destroyed and existed nowhere else, which ``hivemesh undo`` puts back.

The hook saves while the node is down, so this package uses only the standard library and no database.
"""
