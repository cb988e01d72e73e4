"""Sends requests to servers, with connection limits, retries, notifications and timers."""
