"""Hand-overs: messages that pass work on, with its tree."""
