"""A cable with delay, a limited rate and loss. It needs no netem."""

import heapq
import multiprocessing
import os
import random
import select
import socket
import time
from collections.abc import Iterator
from contextlib import contextmanager

from matrix.machine import Machine
from matrix.network import ip

SOL_PACKET = 263
# Frames keep their offload header, or checksums that were left to the device would be wrong.
PACKET_VNET_HDR = 15
PACKET_IGNORE_OUTGOING = 23
SO_RCVBUFFORCE = 33
ETH_P_ALL = 3
# Like a router, the cable drops what would wait longer than this.
QUEUE_S_MAX = 0.2


def attach(interface: str) -> socket.socket:
    end = socket.socket(socket.AF_PACKET, socket.SOCK_RAW)
    for option in (PACKET_VNET_HDR, PACKET_IGNORE_OUTGOING):
        end.setsockopt(SOL_PACKET, option, 1)
    end.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, 8 << 20)
    end.bind((interface, ETH_P_ALL))
    return end


def forward(ends: list[socket.socket], round_trip_s: float, megabits: float, loss: float) -> None:
    # A real cable does not compete with the machines for processors.
    os.nice(-15)
    chance = random.Random(1)
    busy_until = [0.0, 0.0]
    in_flight: list[tuple[float, int, bytes]] = []
    while True:
        wait = max(0.0, in_flight[0][0] - time.monotonic()) if in_flight else None
        for source in select.select(ends, [], [], wait)[0]:
            frame, to, now = source.recv(1 << 17), 1 - ends.index(source), time.monotonic()
            if chance.random() < loss or busy_until[to] > now + QUEUE_S_MAX:
                continue
            busy_until[to] = max(now, busy_until[to]) + len(frame) * 8 / (megabits * 1e6)
            heapq.heappush(in_flight, (busy_until[to] + round_trip_s / 2, to, frame))
        while in_flight and in_flight[0][0] <= time.monotonic():
            _, to, frame = heapq.heappop(in_flight)
            ends[to].send(frame)


@contextmanager
def slow_link(
    machine: Machine, network: str, round_trip_s: float = 0, megabits: float = 1000, loss: float = 0
) -> Iterator[None]:
    """Replaces the machine's cable to this network. The rate and the loss apply each way."""
    near, far = f"near-{network}", f"far-{network}"
    ip(f"link add {near} up master {network} type veth peer name {far}", f"link set {far} up")
    with attach(machine.port(network)) as one, attach(far) as other:
        arguments = [one, other], round_trip_s, megabits, loss
        cable = multiprocessing.get_context("fork").Process(target=forward, args=arguments)
        cable.start()
    try:
        with machine.silenced(network):
            yield
    finally:
        cable.kill()
        cable.join()
        ip(f"link delete {near}")
