"""Two sources of the inbox, with their rights: the prompts of sessions, and the node's own questions."""
