"""``spend``: shows and limits what agents cost."""
