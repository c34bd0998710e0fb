"""Serves ``terminal attach`` and ``terminal type`` on the machine of a terminal.

The window in which somebody typed last decides the size. Claude Code and Codex ask for kitty's keyboard protocol, which
tmux ignores, so they get Shift-Enter as Alt-Enter. Programs learn a window's colours only while a viewer that may type
is attached.

A window of the user's own tmux is linked into a temporary session, and no option of that server changes. A global
``window-size manual`` is refused, because tmux 3.3a would crash. Before 3.4, tmux with a recent ncurses crashes when a
program copies text.

Codex takes an Enter right after a burst of keys as a line break, so ``type`` waits for its text to appear. No hook
reports an agent's start-up dialogs, so it also waits for the first screen, and refuses to type into a menu.
"""
