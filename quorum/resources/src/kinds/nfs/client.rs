//! Checks the server of the calling thread's network namespace as an NFS 4.1 client (RFC 8881).
//!
//! This client neither opens a file nor sends `RECLAIM_COMPLETE`. The server therefore stores no
//! record of it, and no grace period waits for it.

use super::about;
use super::rpc::{Connection, MESSAGE_BYTES_MAX, Message, Reply};
use quorum_core::nfs::Export;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::time::Duration;

const NULL: u32 = 0;
const COMPOUND: u32 = 1;

const GETATTR: u32 = 9;
const GETFH: u32 = 10;
const LOOKUP: u32 = 15;
const PUTFH: u32 = 22;
const PUTROOTFH: u32 = 24;
const EXCHANGE_ID: u32 = 42;
const CREATE_SESSION: u32 = 43;
const DESTROY_SESSION: u32 = 44;
const SEQUENCE: u32 = 53;
const DESTROY_CLIENTID: u32 = 57;

/// `NFS4ERR_DELAY`: the server is waiting for `rpc.mountd`, and asks for the request again.
const DELAY: u32 = 10_008;
const DELAYS_MAX: u32 = 20;
const DELAY_PAUSE: Duration = Duration::from_millis(250);

const CLIENT_ID_BYTES: usize = 8;
const SESSION_ID_BYTES: usize = 16;
const SEQUENCE_RESULT_BYTES: usize = SESSION_ID_BYTES + 20;

/// Checks that a thread of the server replies.
pub(super) fn ping() -> io::Result<()> {
    let reply = Connection::open()?.call(NULL, &Message::default());
    reply.map(drop)
}

/// Walks from the root to each export, as a mount does.
pub(super) fn look_up(exports: &[Export]) -> io::Result<()> {
    let mut session = Session::open()?;
    let ask = [operation(PUTROOTFH), operation(GETFH)];
    let root = session.run(&ask)?.counted()?;
    for export in exports {
        let found = session.find(&root, export);
        found.map_err(about(export.path.display()))?;
    }
    session.close()
}

fn operation(code: u32) -> Message {
    Message::default().words(&[code])
}

struct Session {
    connection: Connection,
    client: Vec<u8>,
    id: Vec<u8>,
    requests: u32,
}

impl Session {
    fn open() -> io::Result<Self> {
        // Padding, the sizes of a request, a reply and a cached reply, operations, slots, no RDMA.
        const CHANNEL: [u32; 7] = [0, MESSAGE_BYTES_MAX, MESSAGE_BYTES_MAX, 256, 8, 1, 0];
        // No program for callbacks, and one entry for their security: AUTH_NONE.
        const CALLBACKS: [u32; 3] = [0, 1, 0];
        let mut connection = Connection::open()?;
        // A verifier and a name, without flags, state protection or details of the implementation.
        let exchange = operation(EXCHANGE_ID).words(&[0, 0]).counted(b"qctl check");
        let mut reply = run_alone(&mut connection, exchange.words(&[0, 0, 0]))?;
        let (client, sequence) = (reply.fixed(CLIENT_ID_BYTES)?, reply.word()?);
        let create = operation(CREATE_SESSION).fixed(&client);
        let create = create.words(&[sequence, 0]).words(&CHANNEL).words(&CHANNEL);
        let id = run_alone(&mut connection, create.words(&CALLBACKS))?.fixed(SESSION_ID_BYTES)?;
        Ok(Self {
            connection,
            client,
            id,
            requests: 0,
        })
    }

    fn find(&mut self, root: &[u8], export: &Export) -> io::Result<()> {
        const ONLY_FSID: [u32; 2] = [1, 1 << 8];
        let mut handle = root.to_vec();
        for name in export.path.iter().skip(1) {
            let step = [
                operation(PUTFH).counted(&handle),
                operation(LOOKUP).counted(name.as_bytes()),
                operation(GETFH),
            ];
            handle = self.run(&step)?.counted()?;
        }
        let ask = operation(GETATTR).words(&ONLY_FSID);
        let mut reply = self.run(&[operation(PUTFH).counted(&handle), ask])?;
        for _bitmap in 0..reply.word()? {
            reply.word()?;
        }
        // If the kernel cannot export the directory, the walk ends at the one that it covers.
        let expected = Message::default().words(&[0, export.fsid, 0, 0]);
        if reply.counted()? != expected.0 {
            return Err(io::Error::other("the kernel does not export it"));
        }
        Ok(())
    }

    /// Runs operations of which only the last has results, and returns these.
    fn run(&mut self, operations: &[Message]) -> io::Result<Reply> {
        compound(&mut self.connection, || {
            self.requests += 1;
            // The only slot, whose reply need not be cached.
            let sequence = operation(SEQUENCE).fixed(&self.id);
            let sequence = sequence.words(&[self.requests, 0, 0, 0]);
            let all = [&sequence].into_iter().chain(operations);
            all.map(|one| one.0.clone()).collect()
        })
    }

    fn close(mut self) -> io::Result<()> {
        let connection = &mut self.connection;
        run_alone(connection, operation(DESTROY_SESSION).fixed(&self.id))?;
        run_alone(connection, operation(DESTROY_CLIENTID).fixed(&self.client)).map(drop)
    }
}

fn run_alone(connection: &mut Connection, operation: Message) -> io::Result<Reply> {
    compound(connection, || vec![operation.0.clone()])
}

/// Sends the operations, and returns the results of the last one.
fn compound(
    connection: &mut Connection,
    mut operations: impl FnMut() -> Vec<Vec<u8>>,
) -> io::Result<Reply> {
    const MINOR_VERSION: u32 = 1;
    for _ in 0..DELAYS_MAX {
        let operations = operations();
        let count = u32::try_from(operations.len()).map_err(io::Error::other)?;
        let request = Message::default().counted(b"");
        let request = request.words(&[MINOR_VERSION, count]);
        let mut reply = connection.call(COMPOUND, &request.fixed(&operations.concat()))?;
        match reply.word()? {
            0 => {}
            DELAY => {
                std::thread::sleep(DELAY_PAUSE);
                continue;
            }
            status => return Err(io::Error::other(format!("it replies with error {status}"))),
        }
        let _tag_and_count = (reply.counted()?, reply.word()?);
        for _ in 0..count {
            let (code, _status) = (reply.word()?, reply.word()?);
            if code == SEQUENCE {
                reply.fixed(SEQUENCE_RESULT_BYTES)?;
            }
        }
        return Ok(reply);
    }
    Err(io::Error::other("it keeps delaying a request"))
}
