"""Watchdogs, and the gates in front of storage that cannot be fenced."""
