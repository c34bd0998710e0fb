"""Shell command lines: their parser, the programs that they start, and patterns that cover similar tool calls.

``git status; rm -r .`` begins like ``git status``, so lines are parsed, and only understood arguments become wildcards.
"""
