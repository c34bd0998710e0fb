"""``inbox``: lists and answers what waits for the user."""
