"""``record``, ``session export`` and ``skills``: sessions as animations and documents, and other machines' skills."""
