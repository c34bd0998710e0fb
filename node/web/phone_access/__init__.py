"""Access from beyond this machine, for phones and for colleagues who watch one session.

``choose_address`` chooses where to listen, from ``interfaces`` and ``certificate``; ``listener`` keeps that place open;
``shared_session`` is the colleague's view.
"""
