"""The ``hive`` commands that list, teach, share, import and trust lessons."""
