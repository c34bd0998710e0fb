"""Several runs from one command: on several machines at once, and again after each change."""
