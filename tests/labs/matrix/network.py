"""The lab's namespaces, switches and cables. No other file of the labs creates a network namespace.

Nothing leads out of the lab's own namespace. The lab is the client, with the number 100 on the LAN.
"""

import functools
import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from matrix.checks import run
from matrix.lab import WORK

# The switches, and the first three bytes of their addresses. The LAN is that of the manual.
NETWORKS = {
    "lan": "10.0.0",
    "fabric1": "10.1.0",
    "fabric2": "10.2.0",
    "back": "10.3.0",
    "admin": "10.9.0",
}
CLIENT_NUMBER = 100
UNUSED_MAC = "02:00:00:00:00:ff"


def ip(*lines: str, namespace: str = "") -> None:
    options = ["-netns", namespace] if namespace else []
    run("ip", *options, "-batch", "-", input="\n".join(lines) + "\n")


def isolate() -> None:
    """Continues in namespaces with an empty /run and one switch, which vanish with the process."""
    if os.environ.get("QCTL_LAB") != str(os.getpid()):
        os.environ["QCTL_LAB"] = str(os.getpid())
        os.execvp("unshare", ["unshare", "--mount", "--net", sys.executable, "-B", *sys.argv])
    run("mount", "-t", "tmpfs", "-o", "mode=755", "lab", "/run")
    WORK.mkdir()
    ip("link set lo up", f"address add {address('lan', CLIENT_NUMBER)}/24 dev {switch('lan')}")


def address(network: str, number: int) -> str:
    return f"{NETWORKS[network]}.{number}"


def mac(network: str, number: int) -> str:
    return f"02:00:00:00:{list(NETWORKS).index(network):02x}:{number:02x}"


@functools.cache
def switch(network: str) -> str:
    """Creates the network's bridge when it is first used, and returns its name."""
    # A bridge would otherwise take the lowest address and MTU of its ports, which come and go.
    fixed = f"address {mac(network, CLIENT_NUMBER)} gso_max_segs 1 mtu 1501"
    ip(f"link add {network} up type bridge", f"link set {network} {fixed}")
    ip(f"link set {network} mtu 1500")
    return network


def add_namespace(name: str) -> Path:
    ip(f"netns add {name}")
    ip("link set lo up", namespace=name)
    return Path("/run/netns", name)


def add_cable(namespace: str, port: str, network: str, number: int) -> None:
    """Gives the namespace an interface with the network's name, and an address."""
    # A real switch would not forward the oversized packets of segmentation offload.
    card = f"name {network} gso_max_segs 1 address {mac(network, number)} netns {namespace}"
    ip(f"link add {port} master {switch(network)} up type veth peer {card}")
    own = f"address add {address(network, number)}/24 dev {network}"
    ip(own, f"link set {network} up", namespace=namespace)


def has_port(port: str) -> bool:
    return f" {port}:" in " " + Path("/proc/self/net/dev").read_text().replace("\n", " ")


@contextmanager
def changed(settings: dict[str, tuple[str, str]]) -> Iterator[None]:
    """Gives each port its first setting, and then its second, unless its machine has gone."""
    ip(*(f"link set {port} {harm}" for port, (harm, _) in settings.items()))
    yield
    ip(*(f"link set {port} {repair}" for port, (_, repair) in settings.items() if has_port(port)))
