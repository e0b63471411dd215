"""A cluster with one group for each storage stack, and the record of what their writers synced."""

import re
from collections.abc import Callable

from matrix.checks import expect, guarantee, say, until
from matrix.qemu.image import Image
from matrix.qemu.machine import Qemu
from matrix.qemu.san import San
from matrix.qemu.transports import NOTHING, Transport, unit
from matrix.rows import Setup
from rows.volumes import zfs_modules
from rows.volumes.luns import DataLuns
from rows.volumes.stacks import LAYERS, STACKS, ZFS, luns_of

PATIENCE_S = 300


def wait(what: str, look: Callable[[], object]) -> None:
    """Looks rarely, because each look takes the processor from the emulated machines."""
    until(what, look, PATIENCE_S, 2)


class DataSan(San):
    def __init__(self, transport: Transport, names: list[str]) -> None:
        super().__init__(transport)
        self.stacks, self.all_luns = {name: STACKS[name] for name in names}, luns_of(names)
        # Those that the groups use at present.
        self.luns = {lun for stack in self.stacks.values() for lun in stack.luns}
        self.synced, self.starts = dict.fromkeys(names, 0), 0
        self.writers: dict[str, str] = {}
        self.losses: list[str] = []
        self.active = self.nodes[1]
        for node in self.nodes:
            node.listeners.append(self.record)
        self.boot()
        self.form()
        for name in names:
            self.create_group(name)
        self.check()

    def record(self, line: str) -> None:
        event, group, node, number = line.split()
        if event == "synced":
            self.synced[group] = max(self.synced[group], int(number))
            self.writers[group] = node
        else:
            self.starts += 1
            if int(number) < self.synced[group]:
                self.losses.append(f"{group} on {node} has {number} of {self.synced[group]}")

    def create_group(self, name: str) -> None:
        stack = self.stacks[name]
        self.active.sh(f"""
            cd /dev/mapper
            {stack.setup}
            qctl group create {name} --wait 0 --prefer $host {stack.options} -- /bin/writer
        """)
        # An agent's check takes seconds under emulation.
        agents = re.findall(r"heartbeat:(\S+)", stack.options.lower())
        settings = {f"groups/{name}/moves_max": "60"} | {
            f"groups/{name}/resources/{agent}/{check}_alive_s": "300"
            for agent in agents
            for check in ("looks", "is")
        }
        expect(self.active.api.request("/config", {"entries": settings}), f"set {settings}")
        wait(f"{name} to write", lambda: name in self.writers)
        say(f"{name} writes")

    @property
    def standby(self) -> Qemu:
        return next(node for node in self.nodes if node is not self.active)

    def command(self, verb: str, **body: str) -> None:
        """Requests the same change for all groups."""
        terms = {"at_once": True, **body}
        for name in self.stacks:
            expect(self.active.api.request(f"/groups/{name}/{verb}", terms), f"{verb} {name}")

    def move_groups(self) -> None:
        self.command("move", to=self.standby.name)
        self.until_writing_on(self.standby)

    def stop_groups(self) -> None:
        def states() -> set[str]:
            return {group["state"] for group in self.active.status().get("groups", [])}

        self.command("stop")
        wait("the groups to stop", lambda: states() == {"stopped"})

    def start_groups(self) -> None:
        """They start on the node that was active."""
        entries = {f"groups/{name}/prefer": self.active.name for name in self.stacks}
        expect(self.active.api.request("/config", {"entries": entries}), f"set {entries}")
        self.command("start")

    def take_power(self, node: Qemu) -> None:
        """Keeps the node's own files, on which the next rows rely."""
        node.sh("sync -f /")
        node.power_off()

    def until_problem(self, viewer: Qemu, pattern: str) -> str:
        def matches() -> list[str]:
            problems = viewer.status().get("problems", [])
            return [text for text in problems if re.search(pattern, text)]

        say(text := until(f"status to say: {pattern}", matches, PATIENCE_S, 3)[0])
        return text

    def holders(self) -> dict[int, str]:
        """Returns the node that has each reserved LUN, according to the array."""
        files = " ".join(f"{unit(lun)}/pr/res_holder" for lun in self.all_luns)
        lines = zip(self.all_luns, self.array.sh(f"cat {files}").splitlines(), strict=True)
        return {lun: line.split("test:")[1][0] for lun, line in lines if "test:" in line}

    def is_reserved(self) -> bool:
        return self.holders() == dict.fromkeys(self.luns, self.active.name)

    def until_writing_on(self, node: Qemu) -> None:
        self.active = node
        self.writers.clear()
        everywhere = dict.fromkeys(self.stacks, node.name)
        until(f"all writers on {node.name}", lambda: self.writers == everywhere, PATIENCE_S)
        guarantee(not self.losses, f"synced writes were lost: {self.losses}")
        expect(self.is_reserved(), f"{node.name} writes, and the holders are {self.holders()}")

    def until_clean(self, node: Qemu) -> None:
        """Waits until nothing is left on a node except a ZFS pool."""
        left = "set +e; grep '^/dev.* /srv/' /proc/mounts; grep ^md /proc/mdstat; "
        left += "grep -sE '^(LVM|CRYPT)' /sys/block/*/dm/uuid"
        wait(f"{node.name} to clean up", lambda: not node.attempt(left).stdout)

    def recover(self, node: Qemu) -> None:
        """Waits for a node's cleanup, and reboots it only if `status` names a suspended pool."""

        def pool() -> str:
            return node.attempt("cat /proc/spl/kstat/zfs/*/state").stdout.strip()

        self.until_clean(node)
        wait("an exported or suspended pool", lambda: pool() in ("", "SUSPENDED"))
        if pool():
            self.until_problem(self.other(node), f"is suspended on {node.name}")
            self.take_power(node)
            self.rejoin(node)

    def check(self) -> None:
        """Checks that nothing is lost, and that the cluster is ready for the next fault."""
        self.until_writing_on(self.active)
        self.recover(self.standby)
        self.until_connected()
        self.heal()
        tables = self.standby.sh("dmsetup table --target multipath").splitlines()
        expect(all("queue_if_no_path" in line for line in tables), f"queueing is off: {tables}")


def setup_of(name: str, stacks: list[str], image: Image = NOTHING) -> Setup[DataSan]:
    storage = DataLuns(luns_of(stacks), image)

    def prepare() -> None:
        storage.download()
        if "zfs" in stacks:
            zfs_modules.add_modules(storage.node.kernel)

    return Setup(name, lambda: DataSan(storage, stacks), {}, (), prepare, True, DataSan.check)


volumes = setup_of("volumes", ["plain", "lvm"])
layers = setup_of("layers", ["luks", "md", "btrfs", "luks-on-lvm", "attached"], LAYERS)
zfs = setup_of("zfs", ["zfs"], ZFS)
