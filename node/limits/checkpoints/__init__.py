"""Checkpoints of sessions, which return after a compaction.

A checkpoint has the user's first and latest prompts, the open to-do items and the names of changed files, all redacted.
It has no replies and no output of tools, so a misled agent cannot write itself instructions. It is saved before a
compaction and when the context is nearly full, and stays on its machine. A sandboxed session never gets its own.
"""
