"""Access to the operating system: files, processes, services, power and sleep. Can be used in any process."""
