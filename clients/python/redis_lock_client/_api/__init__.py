"""The public classes: settings, and binding a lease to a thread or task."""
