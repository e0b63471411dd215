//! TCP for commands with short time limits.
//!
//! Linux resends a lost segment after 200 ms at the earliest, which is longer than a command may
//! take. Since Linux 6.15 a socket can choose a lower minimum.

#![expect(
    unsafe_code,
    reason = "setsockopt TCP_RTO_MIN_US, which no library offers yet"
)]

use std::net::TcpStream;
use std::os::fd::AsRawFd;

/// From linux/tcp.h.
const TCP_RTO_MIN_US: libc::c_int = 45;

/// The kernel wants at least two ticks, which are 20 ms at its slowest rate.
const RESEND_AFTER_US: libc::c_int = 20_000;

/// Makes this end resend a lost segment 20 ms after its acknowledgement was due. Returns false,
/// and changes nothing, if the kernel does not support that.
pub fn resend_early(stream: &TcpStream) -> bool {
    let value = RESEND_AFTER_US;
    // SAFETY: the descriptor is open, and the kernel reads one `c_int` of 4 bytes from `value`.
    let result = unsafe {
        libc::setsockopt(
            stream.as_raw_fd(),
            libc::IPPROTO_TCP,
            TCP_RTO_MIN_US,
            (&raw const value).cast(),
            4,
        )
    };
    result == 0
}
