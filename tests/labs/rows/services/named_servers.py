"""Debian's servers, each in a group with an address and a file system.

The NFS server and its client are programs, because a kernel may have neither.
"""

from subprocess import TimeoutExpired, run
from typing import NamedTuple

from matrix.checks import Failed, expect, find, until
from matrix.cluster import Cluster, build
from matrix.lab import WORK
from matrix.rows import setup
from matrix.systemd import Systemd
from rows.services.hosts import prints, shared_disk

PACKAGES = "samba smbclient nfs-ganesha nfs-ganesha-vfs libnfs-utils cups cups-client".split()
PACKAGES += "postgresql nginx curl resource-agents e2fsprogs".split()
TEXT, LETTER, POSTGRES = "Please keep this.", WORK / "letter", "/usr/lib/postgresql/15/bin"
CONFIGURATION = {
    "/etc/samba/smb.conf": """
        [global]
        server role = standalone server
        private dir = /srv/samba/state
        state directory = /srv/samba/state
        map to guest = bad user
        [office]
        path = /srv/samba/office
        read only = no
        guest ok = yes
    """,
    "/etc/ganesha/ganesha.conf": """
        NFS_CORE_PARAM { Protocols = 4; }
        NFSv4 {
            RecoveryBackend = fs; RecoveryRoot = /srv/nfs/state;
            Lease_Lifetime = 5; Grace_Period = 6;
        }
        EXPORT {
            Export_Id = 1; Path = /srv/nfs/office; Pseudo = /office;
            Access_Type = RW; Squash = none; SecType = sys; FSAL { Name = VFS; }
        }
    """,
    "/etc/nginx/web.conf": """
        user www-data; pid /run/nginx.pid; error_log /var/log/nginx/error.log;
        events {}
        http { server { listen 80; root /srv/nginx/pages; location / { dav_methods PUT; } } }
    """,
    "/etc/cups/cups-files.conf": """
        ServerRoot /srv/cups/state
        RequestRoot /srv/cups/spool
        CacheDir /srv/cups/cache
        ErrorLog syslog
    """,
    "/etc/cups/cupsd.conf": """
        Port 631
        ServerAlias *
        IdleExitTimeout 0
        <Location />
        Allow all
        </Location>
    """,
}


class Server(NamedTuple):
    # A script that fills the new file system, and the arguments of `resource add`.
    fill: str
    resource: str
    # The client's commands, in which {} is the address.
    put: str = ""
    get: str = ""


SMB, SQL = "smbclient --no-pass //{}/office --command", "psql -XqtA -h {} -U postgres --command"
SERVERS = {
    "samba": Server(
        "mkdir state office; chmod 777 office",
        "unit unit=smbd",
        f"{SMB} 'put {LETTER} letter'",
        f"{SMB} 'get letter -'",
    ),
    "nfs": Server(
        "mkdir state office",
        "unit unit=nfs-ganesha",
        f"nfs-cp {LETTER} 'nfs://{{}}/office/letter?version=4'",
        "nfs-cat 'nfs://{}/office/letter?version=4'",
    ),
    "postgresql": Server(
        f"""
            install -d -o postgres -m 700 main; su postgres -c '{POSTGRES}/initdb --no-sync main'
            echo "listen_addresses = '*'" >>main/postgresql.conf
            echo 'host all all 10.0.0.0/24 trust' >>main/pg_hba.conf
        """,
        f"ocf:heartbeat:pgsql pgctl={POSTGRES}/pg_ctl pgdata=/srv/postgresql/main"
        " config=/srv/postgresql/main/postgresql.conf socketdir=/run/postgresql",
        f"{SQL} \"CREATE TABLE letters AS SELECT '{TEXT}'\"",
        f"{SQL} 'TABLE letters'",
    ),
    "nginx": Server(
        "mkdir -m 777 pages",
        "ocf:heartbeat:nginx httpd=/usr/sbin/nginx configfile=/etc/nginx/web.conf",
        f"curl -fsS --noproxy '*' --upload-file {LETTER} http://{{}}/letter",
        "curl -fsS --noproxy '*' http://{}/letter",
    ),
    "cups": Server("install -d -o root -g lp -m 770 state spool cache", "unit unit=cups"),
}


def ask(line: str, pattern: str = "") -> str:
    """Repeats a client's command until it succeeds and prints the pattern."""

    def attempt() -> str:
        try:
            done = run(f"exec {line}", shell=True, capture_output=True, text=True, timeout=20)
        except TimeoutExpired as error:
            raise Failed(error) from None
        expect(done.returncode == 0, done.stdout + done.stderr)
        return find(pattern, done.stdout).string or "nothing"

    return until(line, attempt, 20)


def create(node: Systemd, name: str) -> str:
    """Creates the server's group on this node, and returns its address."""
    address, server = f"10.0.0.{51 + list(SERVERS).index(name)}", SERVERS[name]
    disk = f"--disk /dev/disk/by-id/{name}:/srv/{name} --format ext4 --fence none"
    node.qctl(f"group create {name} --address {address}/24 {disk} --prefer {node.name}")
    node.sh(f"cd /srv/{name}; {server.fill}")
    needs = f"--needs {name}.disk --needs {name}.address"
    node.qctl(f"resource add {name}.server {server.resource} {needs}")
    return address


@setup(packages=PACKAGES)
def debian_servers() -> Cluster[Systemd]:
    add_disks = "".join(map(shared_disk, SERVERS))
    cluster = build(Systemd, "disk", "ab")
    for node in cluster.nodes:
        node.sh(add_disks)
        for path, text in CONFIGURATION.items():
            node.write(path, text)
    cluster.form()
    LETTER.write_text(f"{TEXT}\n")
    return cluster


@debian_servers.row(name=[name for name, server in SERVERS.items() if server.put])
def move(cluster: Cluster[Systemd], name: str) -> None:
    """After a move, the client finds what it has stored, at the same address."""
    (a, b), server = cluster.nodes, SERVERS[name]
    address = create(a, name)
    ask(server.put.format(address))
    a.qctl(f"group move {name} b")
    expect((found := ask(server.get.format(address))) == f"{TEXT}\n", f"the letter is now {found}")
    b.qctl("status")


@debian_servers.row()
def print_job(cluster: Cluster[Systemd]) -> None:
    """A job that waits for its printer moves with CUPS, whose unit knows its group."""
    a, b = cluster.nodes
    address = create(a, "cups")
    a.sh("lpadmin -p office -v file:/dev/null -m raw; cupsaccept office")
    ask(f"lp -h {address} -d office {LETTER}")
    a.qctl("group move cups b")
    ask(f"lpstat -h {address} -W not-completed -o", "^office-1")
    b.sh("cupsenable office")
    ask(f"lpstat -h {address} -W completed -o", "^office-1")
    prints(b, "systemctl show --property Environment cups", "QCTL_GROUP=cups")
    b.qctl("status")
