//! Renders each benchmark's results as HTML, with inline plots.

use super::plot;
use super::wording::{self, Headline, quantity, scenario_and_metric, symbol};
use crate::bench::conditions::Conditions;
use crate::bench::disk::timeline::Timeline;
use crate::bench::events::Outcome;
use crate::bench::series::{Series, format_value};
use crate::contest::phases::NAMES;
use serde::Deserialize;
use std::fmt::Write;

const STYLE: &str = include_str!("page.css");

/// A benchmark's result and the time at which it ended.
#[derive(Deserialize)]
pub(super) struct DatedOutcome {
    time: Option<String>,
    #[serde(flatten)]
    outcome: Outcome,
}

/// Renders the whole page.
pub(super) fn render_page(outcomes: &[DatedOutcome]) -> Result<String, String> {
    let mut html = format!(
        "<!doctype html>\n<html lang=\"en\"><head><meta charset=\"utf-8\">\
         <meta name=\"viewport\" content=\"width=device-width\">\
         <title>qctl bench</title><style>{STYLE}</style></head><body>\n"
    );
    let failed = outcomes
        .iter()
        .filter(|dated| !dated.outcome.passed())
        .count();
    if failed > 0 && outcomes.len() > 1 {
        append_html(
            &mut html,
            format_args!("<p class=\"bad\">{failed} of the benchmarks below failed.</p>\n"),
        );
    }
    for DatedOutcome { time, outcome } in outcomes {
        html.push_str("<section>\n");
        write_headline(&mut html, outcome, time.as_deref());
        write_findings(&mut html, outcome);
        if let Some(timeline) = &outcome.timeline {
            write_timeline(&mut html, timeline)?;
        }
        write_figures(&mut html, &outcome.series);
        write_phases(&mut html, &outcome.series)?;
        write_distributions(&mut html, &outcome.series)?;
        write_conditions(&mut html, &outcome.conditions);
        html.push_str("</section>\n");
    }
    html.push_str("</body></html>\n");
    Ok(html)
}

fn write_headline(html: &mut String, outcome: &Outcome, time: Option<&str>) {
    let headline = Headline::of(outcome);
    append_html(
        html,
        format_args!(
            "<header{}><h1>{}</h1><p class=\"faint\">qctl bench {}, {}</p></header>\n\
             <div class=\"grid\">\n",
            if headline.is_good {
                ""
            } else {
                " class=\"bad\""
            },
            escape(&headline.verdict),
            escape(&outcome.bench),
            escape(&wording::date(time.unwrap_or("date unknown")))
        ),
    );
    for (series, summary) in &headline.figures {
        append_html(
            html,
            format_args!(
                "<div class=\"card\">{}<b>{}</b>median {}, n = {}</div>\n",
                escape(scenario_and_metric(series).0),
                escape(&quantity(summary.p50, &series.unit)),
                headline.subject,
                summary.n
            ),
        );
    }
    html.push_str("</div>\n");
    let late: usize = headline
        .figures
        .iter()
        .map(|(_, summary)| summary.late)
        .sum();
    if late > 0 {
        append_html(
            html,
            format_args!(
                "<p class=\"bad\">This host's timers were late in {late} of these runs.</p>\n"
            ),
        );
    }
}

/// Writes the checks, the comparisons with other systems, and the remarks.
fn write_findings(html: &mut String, outcome: &Outcome) {
    for check in &outcome.checks {
        let class = if check.failed == 0 {
            ""
        } else {
            " class=\"bad\""
        };
        let seen = check.seen.as_deref().unwrap_or_default();
        append_html(
            html,
            format_args!(
                "<p{class}>Check “{}”: {} passed, {} failed. {}</p>\n",
                escape(&check.name),
                check.passed,
                check.failed,
                escape(seen)
            ),
        );
    }
    for peer in &outcome.peers {
        append_html(html, format_args!("<p>{}</p>\n", escape(&peer.describe())));
    }
    for remark in &outcome.remarks {
        append_html(
            html,
            format_args!("<p class=\"faint\">Note: {}</p>\n", escape(remark)),
        );
    }
}

fn write_timeline(html: &mut String, timeline: &Timeline) -> Result<(), String> {
    if let Some(svg) = plot::draw_timeline(timeline)? {
        append_html(
            html,
            format_args!(
                "<h2>Latency over time</h2>\n<p>The orange line is the slowest command of each {}, \
                 and the blue line is the mean. Pauses are shaded.</p>\n\
                 <div class=\"wide\">{svg}</div>\n",
                quantity(timeline.interval_ms, "ms")
            ),
        );
    }
    let summary = escape(&timeline.describe_pauses());
    append_html(
        html,
        format_args!("<h2>Pauses</h2>\n<p>Result: {summary}.</p>\n<ol>\n"),
    );
    for pause in &timeline.pauses {
        append_html(
            html,
            format_args!("<li>{}</li>\n", escape(&pause.describe())),
        );
    }
    for stretch in &timeline.slow_stretches {
        append_html(
            html,
            format_args!("<li>Slow: {}</li>\n", escape(&stretch.describe())),
        );
    }
    append_html(
        html,
        format_args!(
            "</ol>\n<h2>What would have survived</h2>\n<p>Result: {}.</p>\n<dl>\n",
            escape(&timeline.describe_survival())
        ),
    );
    if let Some(survival) = &timeline.survival {
        for one in &survival.profiles {
            write_definition(html, &escape(&one.profile), &survival.describe_profile(one));
        }
    }
    html.push_str("</dl>\n");
    Ok(())
}

fn write_phases(html: &mut String, series: &[Series]) -> Result<(), String> {
    let bars = plot::bars(series);
    if bars.is_empty() {
        return Ok(());
    }
    html.push_str("<h2>Where the time goes</h2>\n<div class=\"wide\">");
    html.push_str(&plot::draw_waterfall(&bars)?);
    html.push_str("</div>\n<dl>\n");
    for (phase, (name, meaning)) in NAMES.iter().zip(wording::PHASES).enumerate() {
        let colour = plot::phase_colour(phase);
        write_definition(
            html,
            &format!("<i style=\"background:{colour}\"></i>{name}"),
            meaning,
        );
    }
    html.push_str("</dl>\n");
    Ok(())
}

/// Writes one plot for each series, because their ranges differ by orders of magnitude.
fn write_distributions(html: &mut String, series: &[Series]) -> Result<(), String> {
    let mut plots = String::new();
    for series in series {
        if scenario_and_metric(series).1 != "uncertainty"
            && let Some(svg) = plot::draw_distribution(series)?
        {
            let name = escape(&series.name);
            append_html(
                &mut plots,
                format_args!("<figure><figcaption>{name}</figcaption>{svg}</figure>\n"),
            );
        }
    }
    if !plots.is_empty() {
        append_html(
            html,
            format_args!(
                "<h2>Distributions</h2>\n<p>A curve shows the share of samples at or below a value. \
                 Each plot has its own scale.</p>\n<div class=\"grid\">{plots}</div>\n"
            ),
        );
    }
    Ok(())
}

fn write_definition(html: &mut String, term_html: &str, text: &str) {
    append_html(
        html,
        format_args!("<dt>{term_html}</dt><dd>{}</dd>\n", escape(text)),
    );
}

fn write_conditions(html: &mut String, conditions: &Conditions) {
    let load = |load: [f64; 3]| load.map(|value| format!("{value:.2}")).join(", ");
    let mut rows = vec![
        ("disk and host", conditions.describe()),
        ("revision", conditions.revision.clone().unwrap_or_default()),
        (
            "world-wide name",
            conditions.wwid.clone().unwrap_or_default(),
        ),
        ("load at the start", load(conditions.load_start)),
        ("load at the end", load(conditions.load_end)),
        ("qctl", conditions.qctl.clone()),
    ];
    if let Some(rules) = &conditions.contest {
        rows.push((
            "times",
            format!(
                "defence every {} ms, challenge wait {} ms, settle {} ms; a takeover of the disk takes {} ms at most",
                format_value(rules.defend_interval_ms),
                format_value(rules.challenge_wait_ms),
                format_value(rules.settle_ms),
                format_value(rules.takeover_at_most_ms)
            ),
        ));
        rows.push((
            "late",
            format!(
                "a run is marked late if this host's timers were delayed by more than {} ms; late \
                 runs still count",
                format_value(rules.lateness_ms)
            ),
        ));
    }
    html.push_str("<h2>Conditions</h2>\n<dl>\n");
    for (name, value) in rows {
        write_definition(html, name, &value);
    }
    html.push_str("</dl>\n");
}

fn write_figures(html: &mut String, series: &[Series]) {
    html.push_str("<h2>All figures</h2>\n<div class=\"wide\">");
    html.push_str(
        "<table>\n<tr><th></th><th>n</th><th>late</th><th>min</th><th>median</th><th>p99</th><th>p99.9</th>\
         <th>max</th></tr>\n",
    );
    for series in series {
        let Some(summary) = series.summary() else {
            continue;
        };
        let maybe = |value: Option<f64>| value.map_or_else(|| "-".to_owned(), format_value);
        append_html(
            html,
            format_args!(
                "<tr><td>{} ({})</td><td>{}</td><td>{}</td><td>{}</td><td>{}</td><td>{}</td><td>{}</td>\
                 <td>{}</td></tr>\n",
                escape(&series.name),
                escape(symbol(&series.unit)),
                summary.n,
                summary.late,
                format_value(summary.min),
                format_value(summary.p50),
                maybe(summary.p99),
                maybe(summary.p999),
                format_value(summary.max)
            ),
        );
    }
    html.push_str("</table></div>\n<dl class=\"faint\">\n");
    for (metric, meaning) in wording::METRICS {
        if series
            .iter()
            .any(|series| scenario_and_metric(series).1 == metric)
        {
            write_definition(html, metric, meaning);
        }
    }
    write_definition(
        html,
        "p99, p99.9",
        "shown with at least 100 and 1000 samples",
    );
    html.push_str("</dl>\n");
}

fn append_html(html: &mut String, text: std::fmt::Arguments<'_>) {
    // Writing to a string cannot fail.
    let _always_fits = html.write_fmt(text);
}

/// Escapes text for HTML. The names that a disk reports are untrusted.
fn escape(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        match character {
            '&' => escaped.push_str("&amp;"),
            '<' => escaped.push_str("&lt;"),
            '>' => escaped.push_str("&gt;"),
            '"' => escaped.push_str("&quot;"),
            other => escaped.push(other),
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bench::events::Check;
    use crate::bench::series::Sample;
    use crate::contest::phases::Phases;
    use scsi::disk::Identity;

    fn outcome(vendor: &str, values: &[f64]) -> DatedOutcome {
        let identity = Identity {
            vendor: Some(vendor.to_owned()),
            ..Identity::default()
        };
        let mut series = Series::new("owner killed: next held", "ms");
        for value in values {
            series.samples.push(Sample {
                value: *value,
                late: false,
                phases: Some(Phases {
                    detect_ms: 1.0,
                    wait_ms: *value,
                    preempt_ms: 2.0,
                    barrier_ms: 3.0,
                    verify_ms: 4.0,
                    claim_ms: 1.0,
                    settle_ms: 5.0,
                    held_ms: *value,
                    owner_ms: *value + 6.0,
                    beyond_wait_ms: 9.0,
                }),
            });
        }
        let outcome = Outcome {
            bench: "failover".to_owned(),
            conditions: Conditions::now("d", "iscsi", &identity, None),
            series: vec![series],
            timeline: None,
            checks: Vec::new(),
            peers: Vec::new(),
            remarks: Vec::new(),
        };
        DatedOutcome {
            time: Some("2026-03-04T05:06:07.8Z".to_owned()),
            outcome,
        }
    }

    #[test]
    fn headline_has_the_verdict_and_the_date() {
        let page = |values: &[f64], result: Result<(), String>| {
            let mut dated = outcome("V", values);
            dated.outcome.series[0].name = "owner killed: next owner".to_owned();
            dated.outcome.checks.push(Check::new("one owner"));
            dated.outcome.checks[0].record_run(result);
            render_page(&[dated]).unwrap()
        };
        let passed = page(&[900.0, 1500.0], Ok(()));
        assert!(passed.contains("<h1>Passed: the longest time to the next owner was 1.50 s"));
        assert!(passed.contains("2026-03-04 05:06 UTC"));
        assert!(page(&[900.0], Err("two".to_owned())).contains("<h1>Failed"));
        assert!(page(&[], Ok(())).contains("<h1>Incomplete"));
    }

    #[test]
    fn bars_are_labelled_with_their_end() {
        let page = render_page(&[outcome("V", &[700.0, 800.0, 900.0])]).unwrap();
        assert!(page.contains("owner killed, median run: next owner after 806 ms"));
    }

    #[test]
    fn page_is_self_contained_and_has_both_plots() {
        let page = render_page(&[outcome("V", &[900.0, 1000.0, 1100.0])]).unwrap();
        assert_eq!(page.matches("<svg").count(), 2);
        for outside in ["<script", "src=", "href=", "@import", "url("] {
            assert!(!page.contains(outside), "{outside}");
        }
    }

    #[test]
    fn disk_names_are_escaped() {
        let page = render_page(&[outcome("<b>\"&", &[1.0])]).unwrap();
        assert!(page.contains("&lt;b&gt;&quot;&amp;"), "{page}");
        assert!(!page.contains("<b>"));
    }

    #[test]
    fn extreme_values_can_be_plotted() {
        for values in [
            &[][..],
            &[0.0, 0.0],
            &[f64::MAX, 1.0],
            &[f64::NAN, 1.0],
            &[-3.0, 2.0],
        ] {
            render_page(&[outcome("V", values)]).unwrap();
        }
    }
}
