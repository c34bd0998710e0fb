"""Journal: the append-only record of what happened on this machine."""
