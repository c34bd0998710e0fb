"""The record of the calls that escaped the rules, and of the denials that agents obeyed.

``denials`` judges each denial, ``record`` is what is stored, and ``watch`` keeps it and the inbox up to date.
"""
