"""A cgroup machine with a network namespace, and a cable to each of its networks."""

from matrix import network
from matrix.cgroup import Cgroup


class Namespace(Cgroup):
    """Each boot has a new namespace, so no address or neighbour survives a loss of power."""

    def address_on(self, name: str) -> str:
        return network.address(name, self.number)

    def connect(self) -> list[str]:
        namespace = network.add_namespace(self.name)
        for name in self.networks:
            network.add_cable(self.name, self.port(name), name, self.number)
        return ["nsenter", f"--net={namespace}"]

    def disconnect(self) -> None:
        cables = (f"link delete {self.port(name)}" for name in self.networks)
        network.ip(*cables, f"netns delete {self.name}")
