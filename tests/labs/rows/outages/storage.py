"""The applications that need a kernel of their own. Their commands come from the manual."""

from abc import abstractmethod
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from matrix import judge
from matrix.checks import say
from matrix.cluster import Cluster
from matrix.manual import manual
from matrix.qemu import nested
from matrix.qemu.machine import Qemu

from rows.outages.applications import SERVER, Application, install, place_of
from rows.outages.clients import GuestClient, WebClient
from rows.outages.machine import Emulated, Node
from rows.outages.pace import EMULATED

MKFS = "/sbin/mkfs.ext4 -q -E nodiscard"
WAIT = "--wait 3m"
# docs/resources/data-disks.md: `lost_disk_s`, after open-iscsi has given up on each path.
LOST_DISK_S = 15 + 30


class OnStorage(Application):
    extra_s = {"all-paths": LOST_DISK_S}

    def __init__(self, cluster: Cluster[Emulated], array: Qemu) -> None:
        self.cluster, self.array = cluster, array

    def create(self, node: Node) -> None:
        self.create_group(node)
        # The cells share the cluster, and a group that keeps moving would be given up.
        node.sh(f"qctl group set {self.group} moves_max=60")

    @abstractmethod
    def create_group(self, node: Node) -> None: ...


class Journaling(OnStorage):
    """The lab's web server, which syncs a line to a journal before each answer."""

    address: str
    port: int
    clients: list[WebClient]

    @property
    def journal(self) -> str:
        return f"{self.mount}/journal"

    def install_app(self, machine: Qemu, program: str, journal: str) -> None:
        machine.write(f"/etc/{self.group}.env", f"PORT={self.port}\nJOURNAL={journal}\nTICK_S=5\n")
        install(machine, program, SERVER.read_text())

    def check_data(self) -> dict[str, str | None]:
        acknowledged = set().union(*(client.acknowledged for client in self.clients))
        return judge.true_journal(acknowledged, self.read_journal())

    def read_journal(self) -> str:
        return place_of(self.cluster, self.group).sh(f"cat {self.journal}")


class Served(Journaling):
    """The server runs in the group. Further clients try to write to each node's own address."""

    def create_with_app(self, node: Node, command: str) -> None:
        for each in self.cluster.nodes:
            self.install_app(each, self.program, self.journal)
        check = f"--check http://localhost:{self.port}/ --env-file /etc/{self.group}.env"
        # A resource that is changed while it runs does not fail over in its first minute.
        node.sh(f"""
            {command} {WAIT} {check} -- {self.program}
            qctl group stop {self.group} {WAIT}
            qctl resource set {self.group}.service stop_s=20
            qctl group start {self.group} {WAIT}
        """)
        self.client = client = WebClient(self.address, self.port, EMULATED)
        rarely = EMULATED._replace(pause_s=2)
        rivals = [WebClient(each.address, self.port, rarely) for each in self.cluster.nodes]
        self.clients = [client, *rivals]


class Lun(Served):
    title, group, process, program = "LUN", "lun", "lun", "/usr/local/bin/lun"
    address, port, mount = "10.0.0.53", 8001, "/srv/lun"
    CREATE = manual("resources/types.md", "qctl group create files")

    def create_group(self, node: Node) -> None:
        command = self.CREATE.replace("/dev/disk/by-id/wwn-0x6001...", "/dev/mapper/lun1")
        self.create_with_app(node, command.replace("files", "lun").replace(".51/", ".53/"))


class Lvm(Served):
    title, group, process, program = "LVM", "web", "web", "/usr/local/bin/web"
    address, port, mount = "10.0.0.50", 8002, "/srv/web"
    CREATE = manual("resources/data-disks.md", "qctl group create web")

    def create_group(self, node: Node) -> None:
        node.sh(f"vgcreate vg /dev/mapper/lun2; lvcreate -n web -L 32M vg; {MKFS} /dev/vg/web")
        self.create_with_app(node, self.CREATE.removesuffix("--service nginx"))


class Mirror(Served):
    title, group, process, program = "mirror", "db", "db", "/usr/local/bin/db"
    address, port, mount = "10.0.0.52", 8003, "/srv/db"
    extra_s = {}
    CREATE = manual("resources/replication.md", "qctl group create db --mirror /dev")

    def create_group(self, node: Node) -> None:
        self.create_with_app(node, self.CREATE.replace("--service postgresql@15-main", ""))


class Nfs(Journaling):
    """The server runs on the array, and has its journal on a hard mount of the group's export."""

    title, group, process, program = "NFS", "files", "rpc.mountd", "/usr/sbin/rpc.mountd"
    port, mount, export = 8004, "/srv/files", "/srv/files/office"
    # TCP doubles its wait, so a client can take as long to reconnect as the failover took.
    reconnect_s = 60
    spared_by = {"erring"}
    clerks = 1
    CREATE = manual("resources/nfs.md", "qctl group create files")
    # The mount of busybox calls no helpers.
    MOUNT = manual("resources/nfs.md", "mount -t nfs").replace("mount -t nfs", "mount.nfs")

    def check_data(self) -> dict[str, str | None]:
        """An error on the mount ends the clerk, so the journal shows another one."""
        journal = self.read_journal()
        before, self.clerks = self.clerks, len(set(journal.split()[::2]))
        errors = "the hard mount has returned an error" if self.clerks > before else None
        return super().check_data() | {"errors": errors}

    def read_journal(self) -> str:
        """An append that the server refuses leaves a hole if the client still counts its bytes."""
        journal = super().read_journal()
        if holes := journal.count("\0"):
            say(f"{holes} bytes of the journal on NFS were never written")
        return journal.replace("\0", "")

    @property
    def journal(self) -> str:
        return f"{self.export}/journal"

    def create_group(self, node: Node) -> None:
        node.sh(f"{MKFS} /dev/mapper/lun3")
        node.sh(f"{self.CREATE.replace('/dev/vg/files', '/dev/mapper/lun3')} {WAIT}")
        place_of(self.cluster, self.group).sh(f"chown nobody {self.export}; sync -f {self.export}")
        self.array.sh(self.MOUNT)
        self.install_app(self.array, "/usr/local/bin/clerk", "/mnt/journal")
        start = f"QCTL_NODE=client env $(cat /etc/{self.group}.env) /usr/local/bin/clerk"
        self.array.spawn(f"while :; do {start} || sleep 3; done")
        self.client = client = WebClient(self.array.admin_address, self.port, EMULATED)
        self.clients = [client]


class Guest(OnStorage):
    """A virtual machine on a LUN. The nodes have no ssh, so it moves by a shutdown and a boot."""

    title = group = "guest"
    process, program = "qemu-system-x86", "/usr/bin/qemu-system-x86_64"
    disk = "/dev/mapper/lun4"
    # Its BIOS is emulated twice.
    unseen_s = 10
    spared_by = {"erring", "full-data", "read-only-data"}
    CREATE = manual("resources/virtual-machines.md", "qctl group create web --vm")

    def create_group(self, node: Node) -> None:
        self.client = self.listener = GuestClient(EMULATED)
        # libvirt examines QEMU at its first request, which takes a minute under emulation.
        examine = "virsh --keepalive-interval 0 domcapabilities; sync -f /"
        with ThreadPoolExecutor() as pool:
            list(pool.map(lambda each: each.sh(examine), self.cluster.nodes))
        for each in self.cluster.nodes:
            each.listeners.append(partial(self.listener.hear, each.name))
            # A host this small keeps all its memory for itself by default.
            node.sh(f"qctl node set {each.name} memory=64MiB")
        source = f"type='block'><source dev='{self.disk}'/>"
        node.write("/web.xml", nested.DEFINITION.format(source=source))
        node.sh(f"dd if=/web.img of={self.disk} bs=1M oflag=direct")
        command = self.CREATE.replace("create web", "create guest").removesuffix("--prefer a,b")
        node.sh(f"{command} live=no stop_s=1 {WAIT}")

    def check_data(self) -> dict[str, str | None]:
        """Two guests that count on one disk report some numbers twice."""
        writes = sorted(self.listener.writes, key=lambda write: write[0])
        return {
            "writes": next(iter(self.listener.losses), None),
            "writers": judge.one_writer(writer for _, writer in writes),
        }
