"""``session search``: each of the owner's machines reads its own transcripts on request; nothing is stored."""
