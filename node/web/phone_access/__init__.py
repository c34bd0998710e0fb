"""Access from beyond this machine, for phones and for colleagues who watch one session.

``choose_address`` chooses where to listen, from ``interfaces`` and ``certificate``; ``listener`` keeps that place open;
``shared_session`` is the colleague's view. Without a VPN, ``setup`` offers one of two ``ways``: ``via_relay`` or
``lan``. A phone's token is valid only on the way by which it was paired.
"""
