"""How patient the clients and the judge are, which depends on the kind of machine."""

from typing import NamedTuple


class Pace(NamedTuple):
    # Between two requests of a client, and between two looks at a node's status.
    pause_s: float
    status_pause_s: float
    # A packet to an address that is moving is lost, which would add to the measured outage.
    connect_s: float
    # A request that waits is given up, so that a wait shows as a gap, but a busy machine does not.
    timeout_s: float
    # A shorter gap may be a lost packet or a busy machine, of which the cluster cannot know.
    hiccup_s: float
    # Every fault lasts until the slowest probe must have noticed it, and a lease has ended.
    least_s: float
    # What is added to each fault's limits for the return of the service, and for `status`.
    extra_s: float = 0
    extra_notice_s: float = 0
    # What is added if the groups may have to stop and start.
    moving_s: float = 0
    # membership/giving_way.rs: an owner that gave way reports its failed writes for 25 leases.
    back_off_s: float = 60


NATIVE = Pace(0.02, 0.5, connect_s=0.2, timeout_s=1, hiccup_s=1.5, least_s=20)
# The profile `classic` takes 24 s longer to replace a node, and 7 s longer to suspect it. One
# emulated processor needs up to a minute to stop or start five groups.
EMULATED = Pace(1, 2, connect_s=1, timeout_s=3, hiccup_s=7, least_s=30)._replace(
    extra_s=24, extra_notice_s=7, moving_s=60, back_off_s=615
)
