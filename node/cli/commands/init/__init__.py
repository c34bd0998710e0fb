"""``init``: sets this machine up."""
