"""Machines for a measurement, which is a script with its own options and not a row."""

import functools
import os
import shutil
import signal
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from matrix.cgroup import cgroup_of_lab, remove_cgroup
from matrix.lab import WORK, lab
from matrix.network import isolate
from matrix.runner import keep_evidence

isolate_once = functools.cache(isolate)


@contextmanager
def own_machines(program: Path) -> Iterator[None]:
    """Removes the block's machines and their files at its end, so that another block can follow.

    The first call starts the script anew, in the lab's namespaces.
    """
    isolate_once()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    lab.program, lab.reporters = program.resolve(), []
    with lab.cleanup:
        lab.cleanup.callback(WORK.mkdir)
        lab.cleanup.callback(shutil.rmtree, WORK)
        lab.cleanup.callback(remove_cgroup, cgroup_of_lab(os.getpid()))
        try:
            yield
        except Exception:
            lab.results = Path(tempfile.mkdtemp(prefix="qctl-lab-"))
            keep_evidence()
            raise
