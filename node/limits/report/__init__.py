"""Report of what happened on the owner's machines during an absence."""
