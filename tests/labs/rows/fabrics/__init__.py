"""Two nodes with real kernels, which reach their quorum disk over two fabrics."""

from matrix.qemu.san import San
from matrix.qemu.transports import Iscsi, Nvme, Transport
from matrix.rows import Setup, setup


def repair_and_verify(san: San) -> None:
    san.repair()
    san.verify_log()


def on(name: str, transport: Transport) -> Setup[San]:
    def make() -> San:
        (san := San(transport)).start()
        return san

    make.__name__ = name
    return setup(prepare=transport.download, heavy=True, after=repair_and_verify)(make)


LIO, NVMET = on("lio-paths", Iscsi()), on("nvme-paths", Nvme())
