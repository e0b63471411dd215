#!/usr/bin/python3 -S
"""The lab's application: a web server whose page begins with its node's name.

With a journal, it appends a line to that for each request and after each idle TICK_S, and the
page has the line's number. It answers 500 while a file named like it with `.sick` exists.
"""

import os
import select
import socket
import sys

# Larger than a packet, so that a client notices when only small ones pass.
PAGE_BYTES = 4000
# A line never spans two blocks, so a full disk takes all of it or nothing.
LINE_BYTES = 64


def serve(port: int, journal: int | None) -> None:
    node, tick_s = os.environ["QCTL_NODE"], float(os.environ.get("TICK_S", 0.1))
    first = number = int.from_bytes(os.urandom(5)) * 10**6
    listener = socket.create_server(("", port), backlog=128)
    while True:
        has_client = select.select([listener], [], [], tick_s)[0]
        number += 1
        if journal is not None:
            append(journal, f"{node}/{first} {number}\n")
        if has_client:
            respond(listener.accept()[0], f"{node} {number}".ljust(PAGE_BYTES))


def append(journal: int, line: str) -> None:
    try:
        os.write(journal, line.rjust(LINE_BYTES).encode())
    except OSError as error:
        os.write(2, f"{error}\n".encode())
        # `history` counts from the exit, and Python's own takes over a second under emulation.
        os._exit(1)


def respond(connection: socket.socket, page: str) -> None:
    code = 500 if os.path.exists(f"/dev/shm/{os.path.basename(sys.argv[0])}.sick") else 200
    with connection:
        try:
            connection.settimeout(0.2)
            connection.recv(4096)
            connection.sendall(f"HTTP/1.0 {code} -\r\n\r\n{page}".encode())
        except OSError:
            pass


if __name__ == "__main__":
    path, flags = os.environ.get("JOURNAL"), os.O_WRONLY | os.O_APPEND | os.O_CREAT | os.O_SYNC
    serve(int(os.environ["PORT"]), os.open(path, flags) if path else None)
