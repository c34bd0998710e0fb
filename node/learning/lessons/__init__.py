"""The ``lesson`` commands that list, teach, share, import and trust lessons."""
