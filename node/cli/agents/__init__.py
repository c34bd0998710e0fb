"""Commands around coding agents: the hook, rules, notices and the journal."""
