"""The HTTP interface and the dashboard of the fleet."""
