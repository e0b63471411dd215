"""nginx under `qctl arbitrate` on three hosts with systemd, as the toolkit's guide says."""
