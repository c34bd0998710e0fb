"""Settings of a node: definitions, validation, the settings file, and changes while the node runs."""
