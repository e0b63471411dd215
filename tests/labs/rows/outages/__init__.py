"""The applications of the manual under every fault of a node, as in docs/reference/outages.md.

A cell is SITE.FAULT.ROLE.QUORUM, or has `operator` before its quorum. The site `plain` has a
checked service, instances behind an address, and PostgreSQL. `powered` has unfenced storage and
power devices. `san` has a LUN, LVM, NFS, a mirror and a guest, on emulated machines.
"""
