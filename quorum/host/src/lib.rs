//! The Linux host, as both the toolkit and the cluster use it.
