"""Pictures of terminals: one on request, or a live one with the keys of its viewer.

A viewer of pictures does not attach to tmux, so a slow one cannot block the program.
"""
