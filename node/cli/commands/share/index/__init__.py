"""``share index``: builds, searches and serves the index of a project."""
