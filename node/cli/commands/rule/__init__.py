"""``rule``: decides what agents may do."""
