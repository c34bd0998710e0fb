"""The hook's part in undo: it reads what a call discards, and tells :mod:`node.undo` what to save."""
