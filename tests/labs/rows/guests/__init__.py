"""Virtual machines on three hosts, each with its own systemd and libvirt."""
