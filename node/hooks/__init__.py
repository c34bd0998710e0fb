"""Hooks: the program that agents call at their events, and the socket on which the node hears it."""
