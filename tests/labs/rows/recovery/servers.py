"""Programs that record their starts, and the faults that they can be given."""

import os
import signal
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from matrix.lab import WORK
from matrix.machine import Machine

START = """#!/bin/sh
cd {directory}/"$QCTL_NODE" || exit
echo "$(date +%s.%N) $QCTL_NODE $$" >>../starts
[ ! -e broken ] || exit 1
[ ! -e slow ] || sleep 35
[ ! -e crashes ] || exec timeout 20 {command}
exec {command}
"""

NGINX = """daemon off;
pid nginx.pid;
events {{}}
http {{
    access_log off;
    client_body_temp_path temp; proxy_temp_path temp; fastcgi_temp_path temp;
    uwsgi_temp_path temp; scgi_temp_path temp;
    server {{
        listen {port};
        if (-f {directory}/sick) {{ return 500; }}
        return 200 {node};
    }}
}}
"""


class Start(NamedTuple):
    time: float
    node: str
    pid: int


class Server:
    """A file in a node's folder gives the program a fault there:

    sick      nginx answers 500
    broken    it exits at once
    slow      its start takes 35 s
    crashes   it exits after 20 s
    """

    def __init__(self, name: str, nodes: Sequence[Machine], command: str) -> None:
        self.directory = WORK / name
        for node in nodes:
            (self.directory / node.name).mkdir(parents=True)
        (self.directory / "starts").touch()
        self.program = self.directory / "start"
        nodes[0].write(self.program, START.format(directory=self.directory, command=command))

    def file(self, node: Machine, name: str) -> Path:
        return self.directory / node.name / name

    def give(self, fault: str, *nodes: Machine) -> None:
        for node in nodes:
            self.file(node, fault).touch()

    def cure(self, fault: str, *nodes: Machine) -> None:
        for node in nodes:
            self.file(node, fault).unlink()

    def starts(self, since: float = 0) -> list[Start]:
        lines = map(str.split, (self.directory / "starts").read_text().splitlines())
        starts = [Start(float(time), node, int(pid)) for time, node, pid in lines]
        return [start for start in starts if start.time >= since]

    def send(self, node: Machine, number: signal.Signals) -> None:
        os.kill([start.pid for start in self.starts() if start.node == node.name][-1], number)


def nginx(name: str, nodes: Sequence[Machine], port: int) -> Server:
    server = Server(name, nodes, '/usr/sbin/nginx -e stderr -p "$PWD" -c nginx.conf')
    for node in nodes:
        file = server.file(node, "nginx.conf")
        file.write_text(NGINX.format(port=port, directory=file.parent, node=node.name))
    return server
