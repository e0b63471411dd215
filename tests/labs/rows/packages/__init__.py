"""The Debian packages on machines with systemd: one host, and upgrades of whole clusters."""
