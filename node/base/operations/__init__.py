"""Control socket between the command line and the node: protocol, server, and check of the caller."""
