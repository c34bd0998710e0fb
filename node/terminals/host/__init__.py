"""The side of a terminal's own machine: its tmux server, its command, and its life from opening to removal.

Outside a sandbox, the program starts under the login shell. It inherits the node's environment without the variables of
agents, tmux and the terminal emulator. Ctrl-Z does not suspend it, because nothing could resume it. An agent gets its
hooks on its command line, and Codex runs without its shared server, which would work outside the terminal and its
sandbox.

The tests use tmux 3.3a. tmux 3.3 and 3.4 can crash if a pane's process is killed or its output is blocked (tmux issue
3776).
"""
