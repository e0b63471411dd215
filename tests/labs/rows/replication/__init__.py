"""Data that has a copy on each node: PostgreSQL, Redis and DRBD mirrors."""
