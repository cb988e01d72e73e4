"""The Django project of docs/reference/migrating.md."""
