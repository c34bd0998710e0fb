"""Moves a session with its conversation and tree to another machine."""
