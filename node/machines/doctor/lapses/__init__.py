"""What agents were seen to do with the rules: the calls that escaped them, and the denials that were obeyed.

``denials`` judges each denial, ``record`` is what is stored, and ``watch`` keeps it and the inbox up to date.
"""
