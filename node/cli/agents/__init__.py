"""Commands around coding agents: the hook, rules, notices, the journal, and command lines of other programs."""
