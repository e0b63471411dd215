"""Three hosts that are set up with the guide's commands and lines.

The lab changes the disk's name and `--node`, and adds options that the guide describes.
"""

import re
import shlex
from collections.abc import Sequence
from functools import partial

from matrix.array import Disk
from matrix.machine import Machine
from matrix.manual import manual
from matrix.namespace import Namespace
from matrix.rows import setup
from matrix.systemd import Systemd
from rows.nginx.address_judge import PAGE, Judge

guide = partial(manual, "toolkit/arbitrate.md")
NAMING = guide('unit="qctl-run@')
ENABLING = guide('systemctl edit "$unit"'), guide("systemctl enable --now")
DISABLING = guide("systemctl disable --now nginx")
MOUNT = "--mount /dev/mapper/data:/var/www/html"
FORMATTING = guide("mkfs.ext4 /dev/mapper/data")
FILLING = guide(f"qctl arbitrate /dev/mapper/data --cluster alpha --node 1 {MOUNT}")
LINES = [guide(f'Environment="QCTL_{name}') for name in ("ARGS", "COMMAND=nginx")]
ISCSI_LINES = [guide(f'Environment="QCTL_{name}') for name in ("DISK", "INITIATOR")]


class Site:
    def __init__(self, hosts: Sequence[Machine], array: Machine, url: str = "") -> None:
        """With a URL, each host has a copy of the page. Otherwise it is on /dev/mapper/data."""
        self.hosts, self.array, self.is_mounted = hosts, array, not url
        self.naming = NAMING.replace("wwn-0x6001...", "web" if url else "dm-name-data")
        self.lines, self.further = "\n".join(["[Service]", *LINES, ""]), ""
        if url:
            self.lines = self.lines.replace(MOUNT, "")
            self.lines += re.sub(r'iscsi://[^"]+', url, "\n".join([*ISCSI_LINES, ""]))
        else:
            # On an emulated processor, curl can take more than the default time to start.
            options = "--node 1 --profile classic"
            self.lines = self.lines.replace("--node 1", f"{options} --check-timeout 20s")
            filling = FILLING.replace("--node 1", options)
            hosts[0].sh(f"cd /root; cat >index.html; {FORMATTING}; {filling}", PAGE)
        self.judge = Judge([host.number for host in hosts], 1 if url else 5)
        for host in hosts:
            self.set_up(host)
        self.judge.until_served()

    def on(self, host: Machine, script: str) -> str:
        """The script has the unit's name in $unit."""
        return host.sh(f"{self.naming}\n{script}")

    def owner(self) -> Machine:
        return next(host for host in self.hosts if host.number == self.judge.owner)

    def set_up(self, host: Machine) -> None:
        host.sh(DISABLING)
        if not self.is_mounted:
            host.write("/var/www/html/index.html", PAGE)
        lines = self.lines.replace("--node 1", f"--node {host.number} {self.further}")
        host.write("/root/lines", lines)
        typed = shlex.quote("\n".join(["set -e", self.naming, *ENABLING]))
        # `systemctl edit` needs a terminal.
        host.sh(f"SYSTEMD_EDITOR='cp /root/lines' script -qec {typed} /dev/null; sync -f /etc")

    def power_on(self, host: Machine) -> None:
        host.boot()
        if self.is_mounted:
            host.sh("until systemctl is-active basic.target; do sleep 2; done")
        else:
            # A container has lost its files.
            self.set_up(host)

    def use(self, further: str) -> None:
        """Restarts one host after the other with these further options, if they are new."""
        if further != self.further:
            self.further = further
            for host in self.hosts:
                self.set_up(host)
                self.on(host, 'systemctl stop "$unit"; systemctl start --no-block "$unit"')
            self.judge.until_served()


@setup(packages=["nginx-light", "curl", "procps"])
def nginx() -> Site:
    hosts = [Systemd(name, number, ("lan", "fabric1")) for number, name in enumerate("abc", 1)]
    array = Namespace("array", 99, ("fabric1",))
    for machine in *hosts, array:
        machine.boot()
    return Site(hosts, array, Disk(array, "disk").url)
