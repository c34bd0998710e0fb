"""Workers as a pool: ``load`` adds to ``machine list`` and ``doctor``, and ``settings`` is ``config --machine``."""
