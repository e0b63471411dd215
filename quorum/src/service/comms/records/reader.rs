//! Serves incoming connections from members and joiners.

use super::{HELLO, Outlook, RecordEvent, Records};
use crate::service::comms::host::{self, Ending};
use crate::service::comms::{guest, tls};
use quorum_core::ids::NodeNumber;
use std::sync::Arc;
use tokio::sync::Semaphore;

/// Accepts connections, with at most one concurrent handshake per permit.
pub(super) async fn answer(
    endpoint: quinn::Endpoint,
    handshakes: Arc<Semaphore>,
    guests: Arc<Semaphore>,
    outlook: Outlook,
) {
    while let Some(incoming) = endpoint.accept().await {
        let Ok(permit) = handshakes.clone().try_acquire_owned() else {
            incoming.ignore();
            continue;
        };
        let (guests, outlook) = (guests.clone(), outlook.clone());
        tokio::spawn(async move {
            let handshake = tokio::time::timeout(host::HANDSHAKE_TIME, incoming).await;
            drop(permit);
            let Ok(Ok(connection)) = handshake else {
                return;
            };
            let Some((who, protocol)) = tls::who(&connection) else {
                return;
            };
            if protocol == tls::JOIN {
                let on_event = |guest| outlook.tell(RecordEvent::Guest(guest));
                guest::receive(connection, who, &outlook.invitations, &guests, on_event).await;
            } else if let Some(node) = outlook.roster.number(who) {
                if is_copy(node, &connection, &outlook) {
                    let why = b"another machine with the same key is this node";
                    return connection.close(Ending::Stranger.code(), why);
                }
                let ending = read(node, &connection, &outlook).await;
                connection.close(ending.code(), b"no message of this protocol");
            } else {
                connection.close(Ending::Stranger.code(), b"not a member");
            }
        });
    }
}

/// Returns whether the connection comes from an unlisted address while the real node is connected.
/// That indicates a machine that was cloned with its key.
fn is_copy(node: NodeNumber, connection: &quinn::Connection, outlook: &Outlook) -> bool {
    let is_at_home = |caller: &quinn::Connection| {
        let who = tls::who(caller).map(|(who, _)| who);
        who.is_some_and(|who| outlook.roster.is_at(who, caller.remote_address()))
    };
    let callers = outlook.callers();
    let present = callers.get(&node);
    let present = present.filter(|caller| caller.close_reason().is_none());
    present.is_some_and(is_at_home) && !is_at_home(connection)
}

/// Delivers a connection's messages while its node is a member.
async fn read(node: NodeNumber, connection: &quinn::Connection, outlook: &Outlook) -> Ending {
    let greeted = tokio::time::timeout(host::HANDSHAKE_TIME, async {
        let (mut answers, mut stream) = connection.accept_bi().await.ok()?;
        let mut hello = [0; HELLO.len()];
        stream.read_exact(&mut hello).await.ok()?;
        answers.write_all(&HELLO).await.ok()?;
        (hello == HELLO).then_some((stream, answers))
    });
    // Keep the sending half open: the peer would take dropping it for the end of the link.
    let Ok(Some((mut stream, _answers))) = greeted.await else {
        return Ending::Nonsense;
    };
    // Parse the certificate once, since it never changes and costs more than a message.
    let who = tls::who(connection).map(|(who, _)| who);
    let is_member = || who.and_then(|who| outlook.roster.number(who));
    let older = outlook.callers().insert(node, connection.clone());
    if let Some(older) = older {
        older.close(Ending::Replaced.code(), b"replaced");
    }
    loop {
        let bytes = match message(&mut stream).await {
            Ok(bytes) => bytes,
            Err(ending) => return ending,
        };
        if is_member() != Some(node) {
            return Ending::Stranger;
        }
        let is_latest = {
            let callers = outlook.callers();
            let latest = callers.get(&node).map(quinn::Connection::stable_id);
            latest == Some(connection.stable_id())
        };
        if !is_latest {
            return Ending::Replaced;
        }
        outlook.tell(RecordEvent::Received { from: node, bytes });
    }
}

/// Reads one message. Memory is allocated only as its bytes arrive.
async fn message(stream: &mut quinn::RecvStream) -> Result<Vec<u8>, Ending> {
    let mut length = [0; 4];
    let read = stream.read_exact(&mut length).await;
    read.map_err(|_ended| Ending::Gone)?;
    let length = usize::try_from(u32::from_be_bytes(length)).map_err(|_large| Ending::Nonsense)?;
    if length > Records::BYTES_MAX {
        return Err(Ending::Nonsense);
    }
    let mut bytes = Vec::new();
    while bytes.len() < length {
        let chunk = stream.read_chunk(length - bytes.len(), true).await;
        let chunk = chunk.ok().flatten().ok_or(Ending::Gone)?;
        bytes.extend_from_slice(&chunk.bytes);
    }
    Ok(bytes)
}
