//! Tests a session against simulated targets, both conforming and misbehaving.

use super::*;
use crate::iscsi::pdu::{Digests, HEADER_BYTES, LogoutResponse, TaskResponse};
use proptest::prelude::*;

const READ10_CDB: [u8; 10] = [0x28, 0, 0, 0, 0, 0, 0, 0, 2, 0];
const WRITE10_CDB: [u8; 10] = [0x2a, 0, 0, 0, 0, 0, 0, 0, 2, 0];

fn session(parameters: Parameters) -> Session {
    let logged_in = LoggedIn {
        parameters,
        cmd_sn: Serial(u32::MAX),
        max_cmd_sn: Serial(3),
        exp_stat_sn: Serial(1),
    };
    Session::new(&logged_in, Lun::default())
}

/// Returns counters whose command window has room for four more commands.
fn counters() -> Counters {
    Counters {
        stat_sn: Serial(1),
        exp_cmd_sn: Serial(0),
        max_cmd_sn: Serial(3),
    }
}

fn start(session: &mut Session, cdb: &[u8], direction: Direction, data: &[u8]) -> Vec<Request> {
    let mut sent = Vec::new();
    session.command(&Cdb::new(cdb).unwrap(), direction, data, |request| {
        sent.push(request);
    });
    sent
}

/// Handles a response, and returns the event and the requests sent.
fn deliver(
    session: &mut Session,
    response: Response,
    data: &[u8],
) -> (Result<Event, ProtocolViolation>, Vec<Request>) {
    let mut sent = Vec::new();
    let event = session.handle(response, data, |request| sent.push(request));
    (event, sent)
}

fn data_in(tag: u32, data_sn: u32, offset: u32, bytes: usize) -> Response {
    Response::DataIn(DataIn {
        task_tag: tag,
        counters: counters(),
        data_sn,
        offset,
        data: vec![7; bytes],
        ..DataIn::default()
    })
}

fn status(tag: u32, status: Status) -> Response {
    Response::Scsi(ScsiResponse {
        task_tag: tag,
        status: status.0,
        counters: counters(),
        ..ScsiResponse::default()
    })
}

fn r2t(tag: u32, offset: u32, desired_bytes: u32) -> Response {
    Response::R2t(R2t {
        task_tag: tag,
        transfer_tag: 55,
        counters: counters(),
        offset,
        desired_bytes,
        ..R2t::default()
    })
}

#[test]
fn data_in_must_be_in_order_and_within_the_requested_length() {
    for (data_sn, offset, bytes) in [(1, 512, 512), (0, 512, 512), (0, 0, 1025), (0, u32::MAX, 1)] {
        let mut session = session(Parameters::default());
        start(&mut session, &READ10_CDB, Direction::In(1024), &[]);
        let (event, _) = deliver(&mut session, data_in(1, data_sn, offset, bytes), &[]);
        assert!(event.is_err(), "{data_sn} {offset} {bytes}");
    }
    let mut session = session(Parameters::default());
    start(&mut session, &READ10_CDB, Direction::In(1024), &[]);
    for (data_sn, offset) in [(0, 0), (1, 512)] {
        let (event, _) = deliver(&mut session, data_in(1, data_sn, offset, 512), &[]);
        assert!(matches!(event, Ok(Event::Data { last: None, .. })));
    }
    let (event, _) = deliver(&mut session, status(1, Status::GOOD), &[]);
    let ended = Event::Ended {
        status: Status::GOOD,
        sense: Vec::new(),
        transferred: 1024,
    };
    assert_eq!(event, Ok(ended));
}

#[test]
fn unexpected_responses_break_the_session() {
    let mut session = session(Parameters::default());
    start(&mut session, &READ10_CDB, Direction::In(1024), &[]);
    for response in [
        status(2, Status::GOOD),
        data_in(2, 0, 0, 1),
        r2t(1, 0, 512),
        r2t(2, 0, 512),
        Response::Logout(LogoutResponse {
            response: 0,
            task_tag: 1,
            counters: counters(),
        }),
    ] {
        let (event, sent) = deliver(&mut session, response.clone(), &[]);
        assert!(event.is_err() && sent.is_empty(), "{response:?}");
    }
}

#[test]
fn r2t_must_be_in_order_and_within_the_buffer() {
    let parameters = Parameters {
        immediate_data: false,
        send_bytes_max: 512,
        ..Parameters::default()
    };
    for (offset, bytes) in [
        (0, 1025),
        (512, 512),
        (1024, 1),
        (0, u32::MAX),
        (u32::MAX, 1),
    ] {
        let mut session = session(parameters);
        start(&mut session, &WRITE10_CDB, Direction::Out(1024), &[3; 1024]);
        let (event, sent) = deliver(&mut session, r2t(1, offset, bytes), &[3; 1024]);
        assert!(event.is_err() && sent.is_empty(), "{offset} {bytes}");
    }
    let mut session = session(parameters);
    let sent = start(&mut session, &WRITE10_CDB, Direction::Out(1024), &[3; 1024]);
    assert!(matches!(sent.as_slice(), [Request::ScsiCommand(command)] if command.data.is_empty()));
    let (event, sent) = deliver(&mut session, r2t(1, 0, 1024), &[3; 1024]);
    assert_eq!(event, Ok(Event::Nothing));
    let places: Vec<_> = sent
        .iter()
        .map(|request| {
            let Request::DataOut(data) = request else {
                panic!("{request:?}");
            };
            (data.data_sn, data.offset, data.data.len(), data.is_final)
        })
        .collect();
    assert_eq!(places, [(0, 0, 512, false), (1, 512, 512, true)]);
}

#[test]
fn unsolicited_data_is_limited_to_the_first_burst() {
    let parameters = Parameters {
        initial_r2t: false,
        send_bytes_max: 512,
        first_burst_bytes: 1536,
        ..Parameters::default()
    };
    let mut session = session(parameters);
    let sent = start(&mut session, &WRITE10_CDB, Direction::Out(2048), &[3; 2048]);
    let [
        Request::ScsiCommand(command),
        Request::DataOut(first),
        Request::DataOut(last),
    ] = sent.as_slice()
    else {
        panic!("{sent:?}");
    };
    assert!(!command.is_final && command.data.len() == 512);
    assert_eq!(
        (first.offset, first.is_final, first.transfer_tag),
        (512, false, NO_TAG)
    );
    assert_eq!(
        (last.offset, last.is_final, last.transfer_tag),
        (1024, true, NO_TAG)
    );
    let (event, sent) = deliver(&mut session, r2t(1, 1536, 512), &[3; 2048]);
    assert_eq!((event, sent.len()), (Ok(Event::Nothing), 1));
}

#[test]
fn the_window_closes_and_opens_as_the_target_says() {
    let mut session = session(Parameters::default());
    for tag in 1..=5 {
        assert!(session.is_window_open(), "{tag}");
        start(&mut session, &[0; 6], Direction::None, &[]);
        deliver(&mut session, status(tag, Status::GOOD), &[])
            .0
            .unwrap();
    }
    assert!(!session.is_window_open());
    let mut later = status(9, Status::GOOD);
    if let Response::Scsi(pdu) = &mut later {
        pdu.counters.exp_cmd_sn = Serial(4);
        pdu.counters.max_cmd_sn = Serial(4);
    }
    session.abandoned.push(AbandonedRequest {
        is_write: false,
        tag: 9,
        aborted_by: None,
    });
    deliver(&mut session, later, &[]).0.unwrap();
    assert!(session.is_window_open());
}

#[test]
fn abandoned_task_is_aborted_and_late_responses_are_ignored() {
    let mut session = session(Parameters::default());
    start(&mut session, &READ10_CDB, Direction::In(1024), &[]);
    let mut sent = Vec::new();
    session.abandon(|request| sent.push(request));
    let [Request::Task(abort)] = sent.as_slice() else {
        panic!("{sent:?}");
    };
    assert_eq!(
        (abort.function, abort.referenced_task_tag),
        (TaskFunction::AbortTask, 1)
    );
    assert_eq!(abort.ref_cmd_sn, Serial(u32::MAX));
    let abort_tag = abort.task_tag;
    start(&mut session, &READ10_CDB, Direction::In(512), &[]);
    for late in [
        data_in(1, 0, 0, 512),
        r2t(1, 0, 512),
        data_in(1, 1, 512, 512),
    ] {
        assert_eq!(deliver(&mut session, late, &[]).0, Ok(Event::Nothing));
    }
    let aborted = Response::Task(TaskResponse {
        answer: TaskAnswer::COMPLETE,
        task_tag: abort_tag,
        counters: counters(),
    });
    assert_eq!(deliver(&mut session, aborted, &[]).0, Ok(Event::Nothing));
    assert!(session.abandoned.is_empty());
    let (event, _) = deliver(&mut session, data_in(3, 0, 0, 512), &[]);
    assert!(matches!(event, Ok(Event::Data { offset: 0, .. })));
}

#[test]
fn a_write_whose_abort_is_refused_may_still_take_effect() {
    let mut session = session(Parameters::default());
    start(&mut session, &WRITE10_CDB, Direction::Out(1024), &[0; 1024]);
    session.abandon(|_| {});
    let refused = Response::Task(TaskResponse {
        answer: TaskAnswer::REJECTED,
        task_tag: 2,
        counters: counters(),
    });
    assert_eq!(deliver(&mut session, refused, &[]).0, Ok(Event::Nothing));
    assert!(session.has_unabortable_write());
    assert_eq!(
        deliver(&mut session, status(1, Status::GOOD), &[]).0,
        Ok(Event::Nothing)
    );
    assert!(!session.has_abandoned_write());
}

#[test]
fn too_many_abandoned_tasks_clog_the_session() {
    let mut session = session(Parameters::default());
    session.max_cmd_sn = Serial(100);
    for _ in 0..ABANDONED_MAX {
        assert!(!session.has_too_many_abandoned_tasks());
        start(&mut session, &[0; 6], Direction::None, &[]);
        session.abandon(|_| {});
    }
    assert!(session.has_too_many_abandoned_tasks());
}

#[test]
fn session_replies_to_pings_and_has_one_ping_outstanding() {
    let mut session = session(Parameters::default());
    let ping = |task_tag, transfer_tag| {
        Response::NopIn(NopIn {
            lun: Lun::default(),
            task_tag,
            transfer_tag,
            counters: counters(),
            data: b"?".to_vec(),
        })
    };
    let (event, sent) = deliver(&mut session, ping(NO_TAG, 5), &[]);
    assert_eq!(event, Ok(Event::Nothing));
    assert!(matches!(
        sent.as_slice(),
        [Request::NopOut(answer)] if answer.transfer_tag == 5 && answer.task_tag == NO_TAG && answer.data == b"?"
    ));
    assert!(session.ping(|_| {}));
    assert!(!session.ping(|_| panic!("one is not answered yet")));
    assert_eq!(
        deliver(&mut session, ping(1, NO_TAG), &[]).0,
        Ok(Event::Pong)
    );
    assert!(session.ping(|_| {}));
}

#[test]
fn rejected_command_is_reported() {
    let mut session = session(Parameters::default());
    start(&mut session, &[0; 6], Direction::None, &[]);
    let mut refused = [0; HEADER_BYTES];
    refused[19] = 1;
    let reject = Response::Reject(Reject {
        reason: RejectReason::PROTOCOL_ERROR,
        counters: counters(),
        refused,
    });
    let (event, _) = deliver(&mut session, reject, &[]);
    assert_eq!(event, Ok(Event::Rejected(RejectReason::PROTOCOL_ERROR)));
}

proptest! {
    #[test]
    fn arbitrary_responses_never_panic_or_overrun_the_buffer(
        frames in proptest::collection::vec((0_usize..10, any::<[u8; 48]>(), 0_usize..600), 1..30),
        write: bool,
    ) {
        const OPCODES: [u8; 10] = [0x20, 0x21, 0x22, 0x23, 0x24, 0x25, 0x26, 0x31, 0x32, 0x3f];
        let mut session = session(Parameters::default());
        let data = [3; 1024];
        if write {
            start(&mut session, &WRITE10_CDB, Direction::Out(1024), &data);
        } else {
            start(&mut session, &READ10_CDB, Direction::In(1024), &[]);
        }
        for (opcode, header, length) in frames {
            let mut bytes = header.to_vec();
            (bytes[0], bytes[4]) = (OPCODES[opcode], 0);
            bytes[5..8].copy_from_slice(&u32::try_from(length).unwrap().to_be_bytes()[1..]);
            // Use a valid task tag and offset most of the time.
            if header[1] % 3 != 0 {
                bytes[16..20].copy_from_slice(&[0, 0, 0, 1]);
                bytes[36..44].fill(0);
            }
            bytes.resize(48 + length.next_multiple_of(4), 1);
            let mut decoder = crate::iscsi::pdu::Decoder::new(1024);
            decoder.apply_negotiated_settings(Digests::default(), 1024);
            decoder.push(&bytes);
            let Ok(response) = Response::parse(decoder.next_frame().unwrap().unwrap()) else {
                continue;
            };
            match deliver(&mut session, response, if write { &data } else { &[] }).0 {
                Ok(Event::Data { offset, data, .. }) => prop_assert!(offset + data.len() <= 1024),
                Ok(_) => {}
                Err(_) => return Ok(()),
            }
        }
    }
}
