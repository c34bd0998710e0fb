"""Holds: orders to start nothing new, which every machine of the owner keeps in its own task store.

The holds are read in the transaction that starts a task, and nothing starts if they cannot be read.
"""
