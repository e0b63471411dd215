"""What the machines need besides the SAN: file servers, and the programs of their clients."""

from collections.abc import Sequence

from matrix.qemu import parts
from matrix.qemu.image import Image
from matrix.qemu.transports import NOTHING
from rows.volumes.luns import DataLuns

ROW_BYTES = 16
LOCK = """#!/usr/bin/perl
use Fcntl;
$| = 1;
my ($name, $path) = @ARGV;
my $whole_file = pack("s s x4 q q i x4", F_WRLCK, 0, 0, 0, 0);
sub lock_file { fcntl($_[0], F_SETLK, $whole_file) }
sub pause { select(undef, undef, undef, $_[0]) }
"""
# Never locks or opens again, and ends at the first error.
HOLDER = f"""{LOCK}
sub fail {{ print "error $name $_[0]: $!\\n"; exit 1 }}
sysopen(my $file, $path, O_RDWR | O_CREAT | O_SYNC, 0666) or fail("open");
lock_file($file) or fail("lock");
for (my $row = 1; ; $row++) {{
    syswrite($file, sprintf("%{ROW_BYTES - 1}d\\n", $row)) == {ROW_BYTES} or fail("write");
    print "synced $name $row\\n";
    pause(0.25);
}}
"""
RIVAL = f"""{LOCK}
for (; ; pause(0.5)) {{
    sysopen(my $file, $path, O_RDWR) or print("error $name rival's open: $!\\n"), next;
    if (lock_file($file)) {{ print "stolen $name\\n" }}
    elsif ($! == 11 || $! == 13) {{ print "refused $name\\n" }}
    else {{ print "error $name rival's lock: $!\\n" }}
}}
"""
SMB_CONF = """[global]
private dir = /srv/samba/state
state directory = /srv/samba/state
load printers = no
[office]
path = /srv/samba/office
read only = no
"""
SAMBA = Image("samba samba-libs samba-common-bin", files={"etc/samba/smb.conf": SMB_CONF})
CLIENT = parts.NFS_CLIENT + Image(
    packages="perl-base",
    modules="""cifs nls_utf8 cmac hmac md5 sha256_generic sha512_generic aes_generic ecb ctr ccm gcm
        ghash_generic seqiv drbg jitterentropy_rng""",
    files={"bin/holder": HOLDER, "bin/rival": RIVAL},
)


class FileServers(DataLuns):
    """The array is also a client."""

    def __init__(self, luns: Sequence[int], node: Image = NOTHING, array: Image = NOTHING) -> None:
        super().__init__(luns, parts.NFS_SERVER + node, CLIENT + array)
