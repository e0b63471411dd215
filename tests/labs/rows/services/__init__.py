"""Services that systemd runs: units, timers, containers and Debian's servers."""
