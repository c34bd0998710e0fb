"""The side of a terminal's own machine: its tmux server, its command, and its life from opening to removal."""
