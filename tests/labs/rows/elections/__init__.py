"""Elections among processes on loopback, whose paths to the disk lead through relays."""
