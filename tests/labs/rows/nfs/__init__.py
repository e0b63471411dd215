"""A kernel NFS client holds a lock and syncs writes, while a rival asks for the same lock.

After each row the client must have had no error, the rival no lock, and the disk every write.
"""
