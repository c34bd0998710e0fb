"""``self import``: takes over what a user keeps in another program."""
