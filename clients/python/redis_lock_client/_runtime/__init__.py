"""Hides the differences between threads and asyncio, and provides the clock."""
