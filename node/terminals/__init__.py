"""Terminals that outlive their viewers and the node, in a private tmux server."""
