use super::{
    ApplyError, Damaged, Database, DigestVerification, Effect, Refusal, ReplyLookup,
    RequestIdentity, Transaction, TransactionPayload,
};
use crate::ids::{ClusterId, Epoch, NodeNumber, Position, RequestId};

const CLUSTER: ClusterId = ClusterId([7; 16]);

/// Writes transactions as an owner does.
struct Writer {
    replica: Database,
}

impl Writer {
    fn new() -> Self {
        let mut writer = Self {
            replica: Database::new(),
        };
        writer.begin_epoch(1);
        writer
    }

    fn next(&self, what: TransactionPayload) -> Transaction {
        let previous = self.replica.position();
        Transaction {
            cluster: CLUSTER,
            position: previous.next(),
            previous,
            at_ms: 0,
            owner: NodeNumber(1),
            who: "test".into(),
            reason: String::new(),
            request: None,
            what,
        }
    }

    fn write(&mut self, transaction: Transaction) -> Transaction {
        self.replica
            .follow(&transaction)
            .expect("it is the next one");
        transaction
    }

    fn begin_epoch(&mut self, number: u64) -> Transaction {
        let mut transaction = self.next(TransactionPayload::Epoch {
            mark: number.wrapping_mul(11),
            effects: Vec::new(),
        });
        transaction.position.epoch = Epoch(number);
        self.write(transaction)
    }

    fn set(&mut self, key: &str, value: &str) -> Transaction {
        let transaction = self.next(TransactionPayload::Change(vec![set(key, value)]));
        self.write(transaction)
    }
}

fn set(key: &str, value: &str) -> Effect {
    Effect::Set(key.parse().expect("a key"), value.into())
}

fn delete(key: &str) -> Effect {
    Effect::Delete(key.parse().expect("a key"))
}

fn request_identity(known: Position, random: u8, content: u32) -> RequestIdentity {
    let random = [random; 16];
    RequestIdentity {
        id: RequestId { known, random },
        content,
    }
}

#[test]
fn names_below_returns_each_whole_name_once() {
    let mut writer = Writer::new();
    for key in [
        "groups/web/node",
        "groups/web-2/node",
        "groups/web/kind",
        "group/x",
    ] {
        writer.set(key, "1");
    }
    let names: Vec<&str> = writer.replica.names_below("groups").collect();
    assert_eq!(names, ["web-2", "web"]);
    assert_eq!(writer.replica.below("groups/web").count(), 2);
}

#[test]
fn delete_removes_descendants_but_not_siblings() {
    let mut writer = Writer::new();
    for key in ["groups/web", "groups/web/node", "groups/web-2/node"] {
        writer.set(key, "1");
    }
    let effects = vec![delete("groups/web"), set("a", "four")];
    let expected = writer.replica.bytes_after(&effects);
    let transaction = writer.next(TransactionPayload::Change(effects));
    writer.write(transaction);
    let left: Vec<String> = writer
        .replica
        .below("")
        .map(|(k, _)| k.to_string())
        .collect();
    assert_eq!(left, ["a", "groups/web-2/node"]);
    assert_eq!(writer.replica.bytes(), expected);
    let rest = Writer {
        replica: Database::new(),
    };
    let alone = [set("a", "four"), set("groups/web-2/node", "1")];
    assert_eq!(rest.replica.bytes_after(&alone), expected);
}

#[test]
fn replica_accepts_only_the_next_transaction() {
    let mut writer = Writer::new();
    let before = writer.replica.clone();
    let one = writer.set("a", "1");
    let two = writer.set("a", "2");
    let mut replica = before;
    let refused = replica.follow(&two);
    assert!(
        matches!(refused, Err(ApplyError::NotNext { .. })),
        "{refused:?}"
    );
    assert_eq!(replica.follow(&one), Ok(()));
    assert_eq!(replica.follow(&two), Ok(()));
    assert_eq!(replica, writer.replica);
    assert!(matches!(
        replica.follow(&two),
        Err(ApplyError::NotNext { .. })
    ));
    let mut foreign = writer.next(TransactionPayload::Change(Vec::new()));
    foreign.cluster = ClusterId([8; 16]);
    assert!(matches!(
        replica.follow(&foreign),
        Err(ApplyError::OtherCluster { .. })
    ));
    let mut skips = writer.next(TransactionPayload::Change(Vec::new()));
    skips.position.place += 1;
    assert_eq!(
        replica.follow(&skips),
        Err(ApplyError::Disorder(skips.position))
    );
}

#[test]
fn replica_refuses_a_transaction_after_which_its_snapshot_would_not_open() {
    let mut empty = Writer {
        replica: Database::new(),
    };
    let change = empty.next(TransactionPayload::Change(Vec::new()));
    let mut epoch = empty.next(TransactionPayload::Epoch {
        mark: 1,
        effects: Vec::new(),
    });
    epoch.position.epoch = Epoch(Position::HIGHEST + 1);
    for transaction in [change, epoch] {
        let refused = empty.replica.follow(&transaction);
        assert_eq!(refused, Err(ApplyError::Disorder(transaction.position)));
    }
    empty.begin_epoch(Position::HIGHEST);
    let bytes = empty.replica.to_bytes();
    assert_eq!(Database::from_bytes(&bytes), Ok(empty.replica));
}

/// The same log index is used twice: first by a record that the disk lost, then in the next epoch.
#[test]
fn a_position_of_a_lost_record_is_not_known() {
    let mut writer = Writer::new();
    writer.set("a", "1");
    let mut other = Writer {
        replica: writer.replica.clone(),
    };
    let lost = other.set("a", "2").position;
    writer.begin_epoch(2);
    assert_eq!(writer.replica.position().place, lost.place);
    assert!(!writer.replica.knows(lost));
    assert!(writer.replica.knows(Position {
        place: lost.place - 1,
        ..lost
    }));
    assert!(!other.replica.knows(writer.replica.position()));
}

#[test]
fn a_repeated_request_gets_its_first_answer_until_it_is_too_old() {
    let mut writer = Writer::new();
    let first = request_identity(writer.replica.position(), 1, 10);
    assert_eq!(writer.replica.answer_to(&first), ReplyLookup::New);
    let refusal = Refusal::new(105, "there is no such group");
    let mut transaction = writer.next(TransactionPayload::Refusal(refusal.clone()));
    transaction.request = Some(first);
    let at = writer.write(transaction).position;
    let answer = writer.replica.answer_to(&first);
    assert!(
        matches!(&answer, ReplyLookup::Answered(a) if a.position == at && a.refusal == Some(refusal))
    );
    assert_eq!(
        writer.replica.answer_to(&RequestIdentity {
            content: 11,
            ..first
        }),
        ReplyLookup::OtherQuestion
    );

    let again = Database::from_bytes(&writer.replica.to_bytes()).expect("a copy");
    assert_eq!(again, writer.replica);
    assert_eq!(again.answer_to(&first), answer);

    for _ in 0..4096 {
        writer.set("a", "1");
    }
    assert_eq!(writer.replica.answer_to(&first), ReplyLookup::TooOld);
    let now = request_identity(writer.replica.position(), 2, 10);
    assert_eq!(writer.replica.answer_to(&now), ReplyLookup::New);
}

/// Compares the predicted size with the actual size, for effects that overlap.
#[test]
fn bytes_after_predicts_the_size() {
    let mut writer = Writer::new();
    for key in ["g", "g/a", "g/b/c", "g-1/a", "h"] {
        writer.set(key, "12345");
    }
    let changes = [
        vec![set("g/a", "1"), set("g/a", "123")],
        vec![set("g/x", "1"), delete("g"), set("g/x", "2")],
        vec![delete("g/b"), delete("g"), delete("g")],
        vec![set("n/1", "1"), delete("n"), set("g", "1"), delete("g-1/a")],
    ];
    for effects in changes {
        let expected = writer.replica.bytes_after(&effects);
        let transaction = writer.next(TransactionPayload::Change(effects.clone()));
        writer.write(transaction);
        assert_eq!(writer.replica.bytes(), expected, "{effects:?}");
        assert!(writer.replica.is_sound());
    }
}

/// Two clones of a machine each start an epoch with the same number. Their positions are equal, but
/// their histories differ.
#[test]
fn epoch_mark_distinguishes_clones_at_equal_positions() {
    let one = Writer::new();
    let mut other = Writer {
        replica: Database::new(),
    };
    let mut transaction = other.next(TransactionPayload::Epoch {
        mark: 99,
        effects: Vec::new(),
    });
    transaction.position.epoch = Epoch(1);
    other.write(transaction);
    assert_eq!(one.replica.position(), other.replica.position());
    assert!(one.replica.includes(one.replica.standing()));
    assert!(!one.replica.includes(other.replica.standing()));
    assert!(one.replica.includes(Database::new().standing()));
}

/// A node that missed hundreds of epochs must count as behind, not ahead.
#[test]
fn position_older_than_retained_epochs_is_trusted() {
    let mut writer = Writer::new();
    let old = writer.replica.standing();
    for number in 2..=300 {
        writer.begin_epoch(number);
    }
    assert_eq!(writer.replica.epochs().len(), 256);
    assert!(writer.replica.includes(old));
    assert!(writer.replica.is_sound());
    let again = Database::from_bytes(&writer.replica.to_bytes());
    assert_eq!(again.as_ref(), Ok(&writer.replica));
}

/// Thousands of long refusals must not make a checkpoint too large for the log.
#[test]
fn largest_replica_fits_into_a_checkpoint() {
    let mut writer = Writer::new();
    let mut n = 0_u32;
    while writer.replica.bytes() < Database::BYTES_MAX - 64 {
        let keys = (0..1000).map(|i| set(&format!("{:x}", n + i), ""));
        let effects: Vec<Effect> = keys.collect();
        n += 1000;
        if writer.replica.bytes_after(&effects) > Database::BYTES_MAX {
            break;
        }
        let transaction = writer.next(TransactionPayload::Change(effects));
        writer.write(transaction);
    }
    for i in 0..4096_u32 {
        let mut transaction = writer.next(TransactionPayload::Refusal(Refusal::new(
            5,
            "x".repeat(Refusal::TEXT_BYTES_MAX),
        )));
        let mut random = [0; 16];
        random[..4].copy_from_slice(&i.to_be_bytes());
        let known = writer.replica.position();
        transaction.request = Some(RequestIdentity {
            id: RequestId { known, random },
            content: 1,
        });
        writer.write(transaction);
    }
    let bytes = writer.replica.to_bytes();
    assert!(
        bytes.len() <= qlog::MAX_OBJECT_BYTES as usize,
        "{}",
        bytes.len()
    );
    assert_eq!(Database::from_bytes(&bytes).as_ref(), Ok(&writer.replica));
}

#[test]
fn each_kind_of_damage_has_its_own_error() {
    let bytes = Writer::new().replica.to_bytes();
    assert_eq!(Database::from_bytes(&[]), Err(Damaged::Cut));
    let mut flipped = bytes.clone();
    flipped[3] ^= 1;
    assert_eq!(Database::from_bytes(&flipped), Err(Damaged::Checksum));
    let long = vec![0; Database::SNAPSHOT_BYTES_MAX + 1];
    assert_eq!(Database::from_bytes(&long), Err(Damaged::TooLong));
}

#[test]
fn recount_covers_replies_and_ignores_later_changes() {
    let mut writer = Writer::new();
    for number in 0..1000 {
        let mut transaction = writer.next(TransactionPayload::Change(vec![set(
            &format!("a/{number}"),
            "x",
        )]));
        transaction.request = Some(request_identity(writer.replica.position(), 1, number));
        writer.write(transaction);
    }
    let (mut recount, mut steps) = (DigestVerification::of(&writer.replica), 1);
    let is_sound = loop {
        if let Some(is_sound) = recount.step() {
            break is_sound;
        }
        writer.set("a/999", &format!("changed at step {steps}"));
        steps += 1;
    };
    assert!(is_sound && steps > 2, "{steps} steps");
}
