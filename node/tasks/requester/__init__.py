"""Requester side of a task: submit it, follow it, store its output and import its result. Runs in the daemon of the
machine that asks.
"""
