"""What the hook does around a call: it reads what the call discards, and tells :mod:`node.undo` what to save."""
