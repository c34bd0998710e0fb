"""The state of git checkouts, and work trees for terminals.

Reading a status takes no lock, writes nothing and runs no program that the repository configures. So it misses changes
inside submodules, and a filtered file may look changed when only its time is new. The filters and hooks of a new work
tree run in its terminal, where the user sees them.
"""
