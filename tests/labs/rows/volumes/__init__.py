"""A lost node tries to damage a group's data, on real kernels with multipath LUNs.

Each storage stack is a group with a writer that reports what it has synced. A fault hits all groups
at once, and begins and ends with all of them on one node.
"""
