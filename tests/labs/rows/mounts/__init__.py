"""`qctl arbitrate --mount` on real kernels: with LIO and multipath, or with NVMe over TCP."""
