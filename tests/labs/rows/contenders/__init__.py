"""Hosts that contend for a disk without a cluster: with `arbitrate`, or in an election."""
