"""Pictures of terminals: one on request, or a live one with the keys of its viewer."""
