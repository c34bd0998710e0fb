"""The checks of ``doctor`` that need the node, and the watch over its protections."""
