"""Shell command lines: their parser, the programs that they start, and patterns that cover similar tool calls."""
