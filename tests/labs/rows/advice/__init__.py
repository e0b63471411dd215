"""An operator does only what qctl and the manual advise, and then the cluster can fail over."""
