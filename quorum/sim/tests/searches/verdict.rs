//! Kills nodes of clusters that the shipped verdict calls healthy.

use crate::seeds;
use quorum_sim::cluster::{
    EXCUSED_FORECASTS, HEALTHY_MOMENTS, KEPT_FORECASTS, SAMPLED_MOMENTS, run_with_verdict,
};
use std::collections::BTreeMap;

#[test]
#[expect(clippy::print_stdout, reason = "the manual quotes the totals")]
fn a_healthy_cluster_does_what_its_forecast_says() {
    let mut totals = BTreeMap::new();
    seeds::check(test_support::seeds(0..48), |seed| {
        let report = run_with_verdict(seed);
        for (name, count) in &report.counts {
            *totals.entry(*name).or_insert(0) += count;
        }
        report
    });
    println!("{totals:#?}");
    let [sampled, healthy, kept, excused] = [
        SAMPLED_MOMENTS,
        HEALTHY_MOMENTS,
        KEPT_FORECASTS,
        EXCUSED_FORECASTS,
    ]
    .map(|name| totals.get(name).copied().unwrap_or(0));
    println!("{healthy} of {sampled} moments healthy, {kept} forecasts kept, {excused} excused");
    assert!(healthy * 2 >= sampled, "too few moments are healthy");
    assert!(kept > excused * 10, "too many kills are excused");
}
