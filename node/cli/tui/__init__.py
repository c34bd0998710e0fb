"""The full-screen view of the fleet: a Textual client of the control socket."""
