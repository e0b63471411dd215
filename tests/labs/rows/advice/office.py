"""Two nodes with a job, on which no command needs a name or an address, and their operator."""

import re
from pathlib import Path
from subprocess import CompletedProcess

from matrix.array import Disk
from matrix.checks import expect, find, until
from matrix.cluster import Cluster, build
from matrix.lab import WORK
from matrix.namespace import Namespace
from matrix.rows import setup

INVITE_NODE = "qctl cluster invite | ssh b qctl cluster join"
INVITE_WITNESS = "qctl cluster invite --witness | ssh pi qctl witness join"
SET_SECRET = "echo hunter | qctl secret set db"
# Each machine has a folder of its own at this path.
LOCAL = WORK / "local"
# It is a shell script because a shell cannot trap a signal that it has inherited as ignored.
JOB = f"""#!/bin/sh
cd {WORK}
trap 'echo "$QCTL_NODE" >>reloads' HUP
echo $$ >job.pid
[ ! -e slow ] || sleep 12
python3 -m http.server --bind 127.0.0.1 --directory site 8080 &
until wait; do :; done
"""


def local(machine: Namespace) -> Path:
    return machine.directory / "local"


def mount_local(machine: Namespace) -> None:
    local(machine).mkdir()
    machine.on_boot = f"mkdir -p {LOCAL}; mount --bind {local(machine)} {LOCAL}"


def has_line(folder: Path, line: str) -> bool:
    files = (path for path in folder.rglob("*") if path.is_file())
    return any(line.encode() in file.read_bytes().splitlines() for file in files)


class Office:
    """The operator types on the node a, unless a row names another machine."""

    def __init__(self, quorum: str, profile: str = "default") -> None:
        self.cluster: Cluster[Namespace] = build(
            Namespace, "witness" if quorum == "witness" else "hosted", "ab", prepare=mount_local
        )
        self.a, self.b = self.cluster.nodes
        self.machines = {one.name: one for one in self.cluster.members()}
        self.options = f"--profile {profile}"
        if quorum == "disk":
            (array := Namespace("array", 200)).boot()
            self.cluster.disks.append(Disk(array, "disk"))
            self.options += f" --disk {self.cluster.disks[0]} --yes"
        self.create()
        if self.cluster.witness:
            self.type(INVITE_WITNESS)
        self.a.write(WORK / "job", JOB)
        self.a.write(WORK / "site/health", "")
        self.a.write(LOCAL / "state/ledger", "first\n")
        self.type(SET_SECRET)
        options = "--only a,b --prefer a --secret db --address 10.0.0.50/24"
        self.type(f"qctl group create job {options} -- {WORK}/job")
        self.type(f"qctl resource follow job.service {LOCAL}/state")
        self.until_healthy()

    def create(self) -> None:
        self.type(f"qctl cluster create alpha {self.options}")
        self.type(INVITE_NODE)

    def attempt(self, line: str, on: str) -> CompletedProcess[str]:
        here, _, remote = line.partition(" | ssh ")
        print(f"{on}# {line}")
        done = self.machines[on].attempt(f"cd {WORK}; {here}")
        if remote and done.returncode == 0:
            name, command = remote.split(" ", 1)
            return self.machines[name].attempt(command, done.stdout)
        return done

    def type(self, line: str, on: str = "a") -> str:
        done = self.attempt(line, on)
        expect(done.returncode == 0, f"{line}, on {on}: {done.stdout}{done.stderr}")
        return done.stdout

    def ask(self, line: str, on: str = "a") -> str:
        """A command that fails must give advice, and may advise itself only after a wait."""
        done = self.attempt(line, on)
        page = done.stdout + done.stderr
        if done.returncode:
            advice = find(r"^ *(next|NEXT)[\s\S]*", page)[0]
            command = re.escape(line[line.rindex("qctl") :])
            if re.search(f"{command}($|;|   )|try again", advice, re.MULTILINE):
                find("wait|once", advice)
        return page

    def until_advises(self, pattern: str, on: str = "a") -> str:
        return until("advice", lambda: find(pattern, self.ask("qctl status", on)), 60, 0.5).string

    def follow(self, page: str, pattern: str, on: str = "a") -> str:
        """Types the advised command that matches the pattern."""
        return self.type(find(pattern, page.partition("\n")[2])[0], on)

    def until_healthy(self) -> None:
        self.cluster.until_healthy()
        self.a.until_says("status", "job +is online on . +if . fails: [ab]")

    def check_failover(self) -> None:
        self.until_healthy()
        node = self.cluster.node_of("job")
        other = self.cluster.other(node)
        node.power_off()
        other.until_says("group list", f"job +is online on {other.name}")
        self.cluster.power_on(node)
        self.until_healthy()
        self.cluster.heal()


@setup(quorum=("disk", "witness"))
def advice(quorum: str) -> Office:
    return Office(quorum)


@setup()
def advice_medium() -> Office:
    """The same with the longer leases of the profile `medium`."""
    return Office("witness", "medium")
