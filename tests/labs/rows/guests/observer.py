"""What a guest runs, and the client that judges it.

A guest is one boot sector under emulation. It sends a counter to its serial port at each tick of
its timer, and halts in between. The port is a UDP socket, so the observer learns when and on which
host each number was sent. A boot begins with 0. A guest that runs twice, or that continues from
old memory, breaks the sequence.
"""

import socket
import threading
import time
from itertools import pairwise
from pathlib import Path
from typing import NamedTuple

from matrix import network
from matrix.checks import guarantee
from matrix.lab import lab

ADDRESS = network.address("lan", network.CLIENT_NUMBER)
# The kernel drops a datagram now and then, when a link is removed.
MISSING_MAX = 5

PROLOGUE = (
    "31c0 8ec0"  # es = 0
    "b034 e643 b8{divisor} e640 88e0 e640 fb"  # set the timer, and enable interrupts
    "b80103 bb007c b90200 b608 cd13"  # write a sector in the middle of the disk
    "30c0 baf803"  # al = 0, dx = the serial port
)
IDLE = "ee f4 fec0 75fa fec0 ebf6"  # for ever: send al, halt, count from 1 to 255
BUSY = (
    "66bb00001000"  # ebx = 1 MiB
    "678803 6681c300100000"  # write al there, and go to the next page
    "6681fb00001001 72ed"  # until 17 MiB
    "ee f4 fec0 75e1 fec0 ebdd"  # send al, halt, count, and begin again
)


def boot_sector(is_fast: bool, loop: str) -> bytes:
    """A fast guest ticks 100 times a second, and another one 18 times."""
    code = bytes.fromhex(PROLOGUE.format(divisor="9c2e" if is_fast else "0000") + loop)
    return code.ljust(510, b"\0") + b"\x55\xaa"


class Number(NamedTuple):
    time: float
    # The address of the host.
    sender: str
    value: int


class Observer:
    """Listens to one guest until the lab ends."""

    def __init__(self, name: str, port: int) -> None:
        self.name, self.port = name, port
        self.numbers: list[Number] = []
        self.socket = socket.socket(type=socket.SOCK_DGRAM)
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 22)
        self.socket.bind((ADDRESS, port))
        threading.Thread(target=self.listen, daemon=True).start()
        lab.reporters.append(self.report)

    def listen(self) -> None:
        while True:
            values, (sender, _) = self.socket.recvfrom(4096)
            self.numbers += (Number(time.monotonic(), sender, value) for value in values)

    def serial_port(self) -> str:
        return f"""<serial type='udp'><source mode='bind' host='0.0.0.0' service='{self.port}'/>
            <source mode='connect' host='{ADDRESS}' service='{self.port}'/></serial>"""

    def present_sender(self) -> str | None:
        recent = (one for one in self.numbers[-1:] if time.monotonic() - one.time < 0.5)
        return next((one.sender for one in recent), None)

    def boots(self) -> int:
        return sum(one.value == 0 for one in self.numbers[:])

    def downtimes_ms(self) -> list[float]:
        moves = ((old, new) for old, new in pairwise(self.numbers[:]) if old.sender != new.sender)
        return [1000 * (new.time - old.time) for old, new in moves if new.value]

    def check_ran_once(self) -> None:
        for old, new in pairwise(self.numbers[:]):
            follows = new.value == 0 or (new.value - old.value - 1) % 255 <= MISSING_MAX
            guarantee(follows, f"{self.name} ran twice or from old memory: {new} follows {old}")

    def report(self, folder: Path) -> None:
        lines = (f"{at:.3f} {sender} {value}\n" for at, sender, value in self.numbers[:])
        (folder / f"{self.name}.sent").write_text("".join(lines))
