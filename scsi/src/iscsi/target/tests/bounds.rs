//! Tests that bad input and slow clients use bounded resources and do not affect other clients.

use super::super::portal::{CONNECTIONS_MAX, SESSIONS_MAX};
use super::*;
use proptest::prelude::*;

const SECOND: Duration = Duration::from_secs(1);

#[test]
fn session_and_connection_limits_are_enforced() {
    let mut world = World::new();
    let mut sessions: Vec<Client> = (0..SESSIONS_MAX)
        .map(|number| world.fresh_session(&format!("a{number}"), 1))
        .collect();
    let mut one_more = world.connect();
    let text = format!("InitiatorName=iqn.test:b TargetName={NAME}");
    let refused = world.login_with(&mut one_more, 1, &text);
    assert_eq!(refused.status.to_string(), "the target is out of resources");
    world.target.closed(one_more.id);
    let idle: Vec<Client> = (SESSIONS_MAX..CONNECTIONS_MAX)
        .map(|_| world.connect())
        .collect();
    assert_eq!(world.target.accept(world.now, Vec::new(), [0; 32]), None);
    assert_eq!(world.run(&mut sessions[0], &[0; 6]), "29/01");
    // Connections that never log in time out and free their slots.
    for _ in 0..10 {
        world.advance(SECOND);
    }
    assert!(idle.iter().all(|client| world.is_closing(client)));
    assert!(!sessions.iter().any(|client| world.is_closing(client)));
}

#[test]
fn idle_client_is_pinged_once_and_then_dropped() {
    let mut world = World::new();
    let mut client = world.session("a", 1);
    let mut other = world.session("b", 1);
    assert_eq!(world.run(&mut client, &RESERVE6), "GOOD");
    world.advance(15 * SECOND);
    assert_eq!(summarise(&world.take_responses(&mut client)), "ping");
    assert_eq!(summarise(&world.take_responses(&mut other)), "ping");
    // One client answers the ping, and the other does not.
    assert_eq!(world.run(&mut other, &[0; 6]), "RESERVATION CONFLICT");
    world.advance(15 * SECOND);
    assert!(world.is_closing(&client) && !world.is_closing(&other));
    assert_eq!(summarise(&world.take_responses(&mut other)), "ping");
    assert_eq!(world.run(&mut other, &[0; 6]), "GOOD");
}

#[test]
fn client_that_does_not_read_is_throttled_and_then_dropped() {
    let mut world = World::new();
    let mut client = world.session("a", 1);
    // Request 8 MiB. The target generates only some of the responses, and holds back the rest until
    // the client reads.
    for _ in 0..32 {
        let request = command(
            &mut client,
            &[0x28, 0, 0, 0, 0, 0, 0, 2, 0, 0],
            &[],
            1 << 18,
        );
        let mut bytes = Vec::new();
        request.emit(Digests::default(), &mut bytes);
        world.target.receive(world.now, client.id, &bytes);
    }
    assert!(world.target.queued_output(client.id).len() < 1 << 20);
    let (_, interest) = world.target.connections().next().unwrap();
    assert!(!interest.read && interest.write);
    let mut patient = world.session("b", 1);
    for _ in 0..10 {
        world.advance(2 * SECOND);
        drop(world.take_responses(&mut patient));
        assert_eq!(world.run(&mut patient, &[0; 6]), "GOOD");
    }
    assert!(world.is_closing(&client) && !world.is_closing(&patient));
}

#[test]
fn a_slow_reader_gets_all_of_its_answers() {
    let mut world = World::new();
    let mut client = world.session("a", 1);
    for _ in 0..20 {
        let request = command(
            &mut client,
            &[0x28, 0, 0, 0, 0, 0, 0, 1, 0, 0],
            &[],
            1 << 17,
        );
        let mut bytes = Vec::new();
        request.emit(Digests::default(), &mut bytes);
        world.target.receive(world.now, client.id, &bytes);
    }
    let answers = summarise(&world.take_responses(&mut client));
    assert_eq!(answers.matches("8192 bytes").count(), 20 * 16);
}

#[test]
fn garbage_costs_the_connection_and_nothing_else() {
    let mut world = World::new();
    let mut good = world.session("a", 1);
    for garbage in [&[0xff; 2000][..], &[0; 48], &[0x01; 60]] {
        let mut bad = world.connect();
        assert_eq!(summarise(&world.send_bytes(&mut bad, garbage)), "");
        assert!(world.is_closing(&bad));
        world.target.closed(bad.id);
    }
    assert_eq!(world.run(&mut good, &[0; 6]), "GOOD");
}

#[test]
fn unknown_pdu_is_rejected_and_the_session_continues() {
    let mut world = World::new();
    let mut client = world.session("a", 1);
    let mut snack = [0; 48];
    (snack[0], snack[1]) = (0x10, 0x80);
    assert_eq!(
        summarise(&world.send_bytes(&mut client, &snack)),
        "rejected: command not supported"
    );
    assert_eq!(world.run(&mut client, &[0; 6]), "GOOD");
}

#[test]
fn more_commands_than_the_window_holds_are_not_taken() {
    let mut world = World::new();
    let mut client = world.session("a", 1);
    let mut asked = 0;
    for _ in 0..40 {
        let request = partial_command(&mut client, &write10(0, 1), &[], 512, 0);
        asked += world.send(&mut client, &request).len();
    }
    assert_eq!(asked, 32);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn arbitrary_bytes_never_panic_before_or_after_login(
        parts in proptest::collection::vec(proptest::collection::vec(any::<u8>(), 0..120), 1..20),
        logged_in: bool,
    ) {
        let mut world = World::new();
        let mut client = if logged_in { world.session("a", 1) } else { world.connect() };
        for (at, part) in parts.iter().enumerate() {
            // Give half of the parts a plausible PDU header.
            let mut bytes = part.clone();
            if at % 2 == 0 && bytes.len() >= 8 {
                bytes[0] &= 0x47;
                bytes[4] = 0;
                bytes[5..8].copy_from_slice(&[0, 0, 0]);
                bytes.resize(48, 0);
            }
            world.send_bytes(&mut client, &bytes);
        }
        world.advance(Duration::from_secs(100));
    }
}
