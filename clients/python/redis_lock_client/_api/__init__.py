"""The public lock classes. They check the settings, and tie each lease to a thread or task."""
