"""A service under `qctl arbitrate` on several hosts, and the faults that hit only this service."""

import os
import random
import re
import signal
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from matrix.cgroup import Cgroup
from matrix.checks import expect, guarantee, until
from matrix.lab import WORK, lab
from matrix.workload import Workload
from rows.contenders.contender import PATIENCE_S, Contender, pid_of

TAKEOVER_S = 3
# From less than a command's timeout to more than a takeover.
DURATIONS_S = (0.2, 0.8, 2.0, 4.0)


class Daemon(Workload):
    """Has a second process, which leaves its session."""

    def command(self) -> list[str]:
        perl, imports, _, script, *arguments = super().command()
        start, loop = script.split("while ()")
        script = f"{start} unless (fork) {{ setsid; $0 = 'worker' }} while () {loop}"
        return [perl, imports, "-MPOSIX=setsid", "-e", script, *arguments]


def matching(host: Cgroup, pattern: str) -> list[int]:
    """Returns what `pgrep -f` would list on this host."""
    found = []
    for pid in host.processes():
        with suppress(OSError):
            found += [pid] if re.search(pattern, Path(f"/proc/{pid}/cmdline").read_text()) else []
    return found


def kill_all(pids: list[int]) -> None:
    # No process may react to the death of another.
    for number in signal.SIGSTOP, signal.SIGKILL:
        for pid in pids:
            with suppress(ProcessLookupError):
                os.kill(pid, number)


class Service:
    def __init__(self, name: str, disk: str, options: str, hosts: list[Cgroup]) -> None:
        self.name, self.disk, self.has_log = name, disk, "--log" in options
        self.random = random.Random(f"{lab.seed} {name}")
        # A kill by name also matches a command that mentions this file.
        self.work = Daemon(WORK / f"qctl-{name}")
        times = f"--cluster={name} --takeover={TAKEOVER_S}s"
        if self.has_log:
            hosts[0].qctl(f"log create {disk} {times}")
        options += f" {times} --accept-no-aptpl"
        self.contenders = {host: Contender(host, disk, self.work, options) for host in hosts}
        for host in self.random.sample(hosts, len(hosts)):
            self.contenders[host].arbitrate("--again")

    def start_again(self, contender: Contender) -> None:
        contender.process.wait(PATIENCE_S)
        contender.arbitrate("--again")

    def check_runs(self) -> None:
        until(f"{self.name} to start", lambda: self.work.ticks(-1), PATIENCE_S)
        self.work.until_runs_after(time.monotonic())
        self.work.check_never_ran_twice()
        for one in self.contenders.values():
            expect(one.process.poll() is None, f"arbitrate for {self.name} exited on {one.name}")

    def owner(self) -> Contender:
        node = self.work.last().node
        return next(one for one in self.contenders.values() if one.name == node)

    def standby(self) -> Contender:
        owner = self.owner()
        return self.random.choice([one for one in self.contenders.values() if one is not owner])

    def keeper(self) -> int:
        stat = Path(f"/proc/{pid_of(self.work)}/stat").read_text()
        return int(stat.rsplit(") ", 1)[1].split()[1])

    def linger(self) -> None:
        time.sleep(self.random.choice(DURATIONS_S))

    def expect_refusal(self, contender: Contender, disk: str = "") -> None:
        done = contender.machine.attempt(f"qctl {contender.line(disk=disk)}")
        expect(done.returncode == 24, f"{self.name}: exit {done.returncode}: {done.stdout}")

    # These must not restart even their own service.

    def second_start(self) -> None:
        self.expect_refusal(self.owner())

    def second_start_on_standby(self) -> None:
        self.expect_refusal(self.standby())

    def second_start_with_session(self) -> None:
        self.expect_refusal(self.owner(), f"{self.disk}?session=0")

    def second_start_that_retries(self) -> None:
        process = self.owner().machine.spawn(f"exec qctl {self.owner().line('--again')}")
        time.sleep(2.5)
        process.terminate()
        process.wait(PATIENCE_S)

    def inspect(self) -> None:
        commands = ["disk show", "disk pr status", "disk check"]
        commands += ["log history", "log verify"] if self.has_log else []
        for command in self.random.sample(commands, 2):
            done = self.owner().machine.attempt(f"qctl {command} {self.disk}")
            expect(done.stdout, f"{command} printed nothing: {done.stderr}")

    def overwrite_log(self) -> None:
        has_created = self.owner().machine.succeeds(f"qctl log create {self.disk}")
        guarantee(not has_created, f"a log was created on the disk of {self.name}")

    def register_by_hand(self) -> None:
        self.owner().machine.output(f"disk pr register {self.disk} --key=0x1234")

    def kill_standby(self) -> None:
        (standby := self.standby()).process.kill()
        self.start_again(standby)

    # These may restart their own service.

    def kill_by_name(self) -> None:
        kill_all(matching((owner := self.owner()).machine, f"qctl.*{self.name}"))
        self.linger()
        self.start_again(owner)

    def kill_with_keeper(self) -> None:
        """Leaves the worker behind, which the next start must end before a takeover."""
        kill_all([(owner := self.owner()).process.pid, self.keeper()])
        self.start_again(owner)

    def kill_keeper(self) -> None:
        os.kill(self.keeper(), signal.SIGKILL)

    def crash(self) -> None:
        owner = self.owner()
        os.kill(pid_of(self.work), signal.SIGKILL)
        self.start_again(owner)

    def stop(self) -> None:
        (owner := self.owner()).process.terminate()
        self.start_again(owner)

    def hand_over(self) -> None:
        line = f"qctl disk hand-over {self.disk} --to={self.standby().number}"
        host, process = self.owner().machine, self.work.last().process

        def has_moved() -> bool:
            # The command refuses a node that is not waiting yet.
            return self.work.last().process != process or host.succeeds(line)

        until(f"a hand-over of {self.name}", has_moved, PATIENCE_S, 1)

    def suspend(self) -> None:
        (process := self.owner().process).send_signal(signal.SIGSTOP)
        self.linger()
        process.send_signal(signal.SIGCONT)

    def cut_session(self) -> None:
        host, pid = self.owner().machine, self.owner().process.pid
        sockets = host.sh("ss -Htnp").splitlines()
        ports = [line.split()[3].split(":")[1] for line in sockets if f"pid={pid}," in line]
        expect(ports, f"the owner of {self.name} has no session")
        host.sh("".join(f"ip rule add ipproto tcp sport {port} blackhole\n" for port in ports))
        self.linger()
        host.sh("".join(f"ip rule del ipproto tcp sport {port} blackhole\n" for port in ports))


Fault = Callable[[Service], None]
HARMLESS: list[Fault] = [
    *(Service.second_start, Service.second_start_on_standby, Service.second_start_with_session),
    *(Service.second_start_that_retries, Service.inspect, Service.overwrite_log),
    *(Service.register_by_hand, Service.kill_standby),
]
HARMFUL: list[Fault] = [
    *(Service.kill_by_name, Service.kill_with_keeper, Service.kill_keeper, Service.crash),
    *(Service.stop, Service.hand_over, Service.suspend, Service.cut_session),
]
