"""A cluster with file servers, and two kernel clients."""

import json

from matrix.checks import expect, guarantee, say, until
from matrix.qemu.machine import Qemu
from matrix.qemu.san import San
from matrix.rows import setup
from rows.nfs.image import CLIENT, SAMBA, FileServers
from rows.nfs.shares import PATIENCE_S, Share, watch_cable

CLIENTS = "10.0.0.0/24"
STORAGE = FileServers([1, 2, 3], SAMBA)


def processes(node: Qemu, pattern: str) -> str:
    """Returns the IDs of the processes that match."""
    return " ".join(node.sh(f"ps -o pid,args | awk '/{pattern}/ && !/awk/ {{print $1}}'").split())


class FileSan(San):
    def __init__(self) -> None:
        super().__init__(STORAGE)
        self.client, self.rival = Qemu("client", 4, CLIENT), self.array
        self.active = self.nodes[1]
        self.shares: dict[str, Share] = {}
        # Those that move together.
        self.groups = ["files"]
        self.files = self.add_share("files", "10.0.0.51", "/srv/files/office")
        watch_cable(self.client, self.shares)
        for client in self.client, self.rival:
            client.listeners.append(self.record)
        self.client.boot()
        self.boot()
        self.form()
        self.create_server(self.files, "/dev/mapper/lun1")
        self.mount(self.files, self.rival)
        self.files.start(self.client, self.rival)
        self.check()

    def add_share(self, name: str, address: str, directory: str) -> Share:
        self.shares[name] = Share(name, address, directory)
        return self.shares[name]

    def record(self, line: str) -> None:
        match line.split():
            case [event, name, *details] if name in self.shares:
                self.shares[name].record(event, details)
            case _:
                say(f"a client says: {line.strip()}")

    @property
    def standby(self) -> Qemu:
        return next(node for node in self.nodes if node is not self.active)

    def change(self, path: str, **body: object) -> None:
        expect(self.active.api.request(path, {"at_once": True, **body}), f"{path} {body}")

    def create_group(self, share: Share, disk: str, options: str = "") -> None:
        self.active.sh(f"""
            /sbin/mkfs.ext4 -q -E nodiscard {disk}
            qctl group create {share.name} --wait 0 --prefer $host --address {share.address}/24 \
                --disk {disk}:/srv/{share.name} {options}
        """)
        self.change("/config", entries={f"groups/{share.name}/moves_max": "60"})
        self.until_groups_on(self.active, [share.name])

    def create_server(self, share: Share, disk: str) -> None:
        self.create_group(share, disk, f"--nfs {share.directory}:{CLIENTS}")
        self.active.sh(f"chown nobody {share.directory}")
        self.mount(share, self.client)

    def mount(self, share: Share, client: Qemu, path: str = "") -> None:
        client.sh(f"""
            mkdir -p /mnt/{share.name}
            mount.nfs {share.address}:{path or share.directory} /mnt/{share.name} -o vers=4.2
        """)

    def move_groups(self) -> None:
        for group in self.groups:
            self.change(f"/groups/{group}/move", to=self.standby.name)

    def switch_over(self) -> None:
        self.move_groups()
        self.until_taken_over()

    def until_groups_on(self, node: Qemu, groups: list[str]) -> None:
        def have_arrived() -> bool:
            found = node.status().get("groups", [])
            here = {one["name"] for one in found if (one.get("node"), one["state"]) == wanted}
            return here >= set(groups)

        wanted = node.name, "online"
        until(f"{groups} on {node.name}", have_arrived, PATIENCE_S, 2)

    def until_taken_over(self) -> None:
        self.active = self.standby
        self.until_groups_on(self.active, self.groups)
        self.check_files()

    def until_status(self, text: str) -> None:
        what = f"status to say: {text}"
        until(what, lambda: text in json.dumps(self.active.status()), PATIENCE_S, 1)

    def check_files(self) -> None:
        self.files.until_served()
        self.files.check_clients()
        self.files.check_rows(self.active)
        lost = self.client.sh("dmesg | grep -i 'NFS.*lost' || true")
        guarantee(not lost, lost)

    def check(self) -> None:
        """Also waits until the standby has nothing of the servers left, and can take over."""
        left = "set +e; grep -E ' /srv/|/qctl/nfs/' /proc/mounts; grep -lx nfsd /proc/[0-9]*/comm"
        until("a clean standby", lambda: not self.standby.attempt(left).stdout, PATIENCE_S, 2)
        self.until_connected()
        self.heal()
        self.check_files()


def download() -> None:
    STORAGE.download()
    CLIENT.download()


@setup(prepare=download, heavy=True, after=FileSan.check)
def nfs() -> FileSan:
    return FileSan()
