"""Verbs that act on sessions, terminals, tasks and jobs alike, and so use the commands of each."""
