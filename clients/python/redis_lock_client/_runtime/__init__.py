"""Threads or asyncio, and the clock."""
