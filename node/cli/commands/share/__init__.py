"""``share``: shows a project or a session to a colleague or an outsider."""
