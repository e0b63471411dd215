//! Shows that the verdict on the hand-overs can fail.

use super::{Cut, HandOver, Partition};

#[test]
fn packet_loss_excuses_no_other_hand_over() {
    let passes = |cut, is_lossy, winners: &[u8], owners: &[(u8, bool)]| {
        let partition = Partition {
            cut,
            spares_streams: false,
            owner: 1,
            near: [1, 2, 3].into(),
            far: [4, 5].into(),
            workers: [2].into(),
            is_lossy,
        };
        let hand_overs = owners.iter().map(|&(to, is_late)| HandOver { to, is_late });
        let winners = winners.iter().copied().collect();
        let verdict = partition.check_hand_overs(Some(&winners), &Vec::from_iter(hand_overs));
        verdict.is_ok()
    };
    let (early, late) = (false, true);
    assert!(passes(Cut::Random, true, &[2], &[(2, late)]));
    assert!(passes(Cut::BothWays, true, &[4, 5], &[(4, early)]));
    // No packets are lost, or the partition has two sides.
    assert!(!passes(Cut::Random, false, &[2], &[(2, late)]));
    assert!(!passes(Cut::BothWays, true, &[2], &[(2, late)]));
    // The disk does not come to rest.
    assert!(!passes(Cut::Random, true, &[1], &[(2, late), (1, late)]));
    assert!(!passes(
        Cut::BothWays,
        true,
        &[5],
        &[(4, early), (5, early)]
    ));
    // The wrong node keeps the disk.
    assert!(!passes(Cut::BothWays, true, &[1], &[(2, early)]));
    assert!(!passes(Cut::BothWays, true, &[4, 5], &[]));
}
