//! Owners crash while they migrate the data of levels 1 to 5.

use quorum_sim::cluster::run_with_migration;

#[test]
fn crashes_during_the_migration_lose_nothing() {
    let mut interrupted = 0;
    for seed in 0..20 {
        let report = run_with_migration(seed);
        assert_eq!(report.violations, [""; 0], "seed {seed}");
        interrupted += report
            .counts
            .get("crash before the end of the migration")
            .unwrap_or(&0);
    }
    assert!(interrupted >= 5, "{interrupted}");
}
