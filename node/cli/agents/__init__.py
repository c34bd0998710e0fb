"""Commands around coding agents: their set-up, their rules and the journal."""
