"""``run``: runs a command on another machine, and follows it."""
