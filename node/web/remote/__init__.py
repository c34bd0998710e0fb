"""Access from beyond this machine, for phones and for colleagues who watch one session.

``place`` chooses where to listen, from ``interfaces`` and ``certificate``; ``listener`` keeps that place open; ``watch`` is the
colleague's view.
"""
