"""Details and turns of one session for ``session show``, read on request and never stored."""
