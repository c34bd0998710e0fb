"""Status, health and published fields of each session, computed from all evidence without I/O."""
