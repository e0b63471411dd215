//! SVG plots of distributions, takeover phases and latency over time.

use super::wording::{quantity, scenario_and_metric, symbol};
use crate::bench::disk::timeline::Timeline;
use crate::bench::series::Series;
use crate::contest::phases::NAMES;
use plotters::prelude::*;

const BARS_WIDTH: u32 = 960;
const CURVE_SIZE: (u32, u32) = (320, 210);
const TIMELINE_SIZE: (u32, u32) = (960, 300);
const FONT: (&str, u32) = ("sans-serif", 16);

/// Maximum number of steps in a curve. Finer steps would be smaller than a pixel.
const STEPS_MAX: usize = 400;
/// The ratio of the largest to the smallest sample above which an axis is logarithmic.
const LOGARITHMIC_RATIO: f64 = 100.0;

/// The Okabe-Ito palette, distinguishable in print and by colour-blind readers.
const COLOURS: [RGBColor; NAMES.len()] = [
    RGBColor(0, 114, 178),
    RGBColor(230, 159, 0),
    RGBColor(0, 158, 115),
    RGBColor(213, 94, 0),
    RGBColor(204, 121, 167),
    RGBColor(86, 180, 233),
    RGBColor(120, 120, 120),
];

/// Returns the colour of a phase, for CSS.
pub(super) fn phase_colour(phase: usize) -> String {
    let RGBColor(red, green, blue) = COLOURS[phase];
    format!("#{red:02x}{green:02x}{blue:02x}")
}

fn tick_label(value: &f64) -> String {
    ((value * 1e4).round() / 1e4).to_string()
}

/// A bar that shows the phases of one takeover.
pub(super) struct Bar {
    name: String,
    lengths: [f64; NAMES.len()],
}

/// Returns two bars for each series of takeovers: the median run and the slowest run.
pub(super) fn bars(series: &[Series]) -> Vec<Bar> {
    let mut bars = Vec::new();
    for series in series {
        let mut runs: Vec<_> = series
            .samples
            .iter()
            .filter_map(|sample| sample.phases)
            .filter(|phases| {
                phases
                    .lengths()
                    .iter()
                    .all(|length| (0.0..1e9).contains(length))
            })
            .collect();
        runs.sort_by(|a, b| a.owner_ms.total_cmp(&b.owner_ms));
        let Some(slowest) = runs.last() else {
            continue;
        };
        let (scenario, _) = scenario_and_metric(series);
        for (which, run) in [
            ("median", &runs[(runs.len() - 1) / 2]),
            ("slowest", slowest),
        ] {
            let total = quantity(run.owner_ms, "ms");
            bars.push(Bar {
                name: format!("{scenario}, {which} run: next owner after {total}"),
                lengths: run.lengths(),
            });
        }
    }
    bars
}

/// Draws a horizontal stacked bar chart.
pub(super) fn draw_waterfall(bars: &[Bar]) -> Result<String, String> {
    let longest = bars
        .iter()
        .map(|bar| bar.lengths.iter().sum())
        .fold(1.0_f64, f64::max);
    let rows = i32::try_from(bars.len()).map_err(|error| error.to_string())?;
    let height = 60 + 48 * u32::try_from(bars.len()).unwrap_or(u32::MAX).min(100);
    let mut svg = String::new();
    {
        let area = SVGBackend::with_string(&mut svg, (BARS_WIDTH, height)).into_drawing_area();
        let mut chart = ChartBuilder::on(&area)
            .margin(10)
            .x_label_area_size(40)
            .y_label_area_size(10)
            .build_cartesian_2d(0.0..longest * 1.02, rows..0)
            .map_err(|error| error.to_string())?;
        chart
            .configure_mesh()
            .disable_y_mesh()
            .disable_y_axis()
            .x_max_light_lines(0)
            .bold_line_style(BLACK.mix(0.1))
            .label_style(FONT)
            .x_label_formatter(&tick_label)
            .x_desc("ms")
            .draw()
            .map_err(|error| error.to_string())?;
        for (phase, colour) in COLOURS.iter().enumerate() {
            let parts = (0..).zip(bars).map(|(row, bar)| {
                let from: f64 = bar.lengths[..phase].iter().sum();
                let mut part = Rectangle::new(
                    [(from, row), (from + bar.lengths[phase], row + 1)],
                    colour.filled(),
                );
                part.set_margin(18, 10, 0, 0);
                part
            });
            chart
                .draw_series(parts)
                .map_err(|error| error.to_string())?;
        }
        let names = (0..)
            .zip(bars)
            .map(|(row, bar)| Text::new(bar.name.clone(), (0.0, row), FONT));
        chart
            .draw_series(names)
            .map_err(|error| error.to_string())?;
        area.present().map_err(|error| error.to_string())?;
    }
    Ok(svg)
}

/// Draws the mean and the worst latency over time, and shades the pauses. Returns `None` if there
/// is nothing to draw.
pub(super) fn draw_timeline(timeline: &Timeline) -> Result<Option<String>, String> {
    let seconds = |index: usize| index as f64 * timeline.interval_ms / 1e3;
    let end = seconds(timeline.intervals.len());
    let points = timeline.intervals.iter().enumerate();
    let points = points.filter_map(|(index, one)| {
        let values = [one.mean_ms()?, one.max_ms].map(|value| value.clamp(1e-3, 1e9));
        Some((seconds(index), values))
    });
    let points = Vec::from_iter(points);
    if points.is_empty() || !(1e-6..1e9).contains(&end) {
        return Ok(None);
    }
    let values = || points.iter().flat_map(|(_, values)| *values);
    let least = values().fold(f64::MAX, f64::min) / 2.0;
    let most = values().fold(0.0, f64::max) * 2.0;
    let mut svg = String::new();
    {
        let area = SVGBackend::with_string(&mut svg, TIMELINE_SIZE).into_drawing_area();
        let mut chart = ChartBuilder::on(&area)
            .margin(10)
            .margin_right(20)
            .x_label_area_size(40)
            .y_label_area_size(80)
            .build_cartesian_2d(0.0..end, (least..most).log_scale())
            .map_err(|error| error.to_string())?;
        chart
            .configure_mesh()
            .max_light_lines(0)
            .bold_line_style(BLACK.mix(0.1))
            .label_style(FONT)
            .x_label_formatter(&tick_label)
            .y_label_formatter(&tick_label)
            .x_desc("s since the start")
            .y_desc("ms (logarithmic)")
            .draw()
            .map_err(|error| error.to_string())?;
        let pauses = timeline.pauses.iter().map(|pause| {
            let [from, to] =
                [pause.at_ms, pause.at_ms + pause.length_ms].map(|ms| (ms / 1e3).clamp(0.0, end));
            Rectangle::new([(from, least), (to, most)], COLOURS[3].mix(0.2).filled())
        });
        chart
            .draw_series(pauses)
            .map_err(|error| error.to_string())?;
        // The mean comes last and is thinner, so that both lines show where they coincide.
        for (line, width) in [(1, 4), (0, 2)] {
            let style = COLOURS[line].stroke_width(width);
            let line = points.iter().map(|(at, values)| (*at, values[line]));
            let line = held_until_next(&Vec::from_iter(line), end);
            chart
                .draw_series(LineSeries::new(line, style))
                .map_err(|error| error.to_string())?;
        }
        area.present().map_err(|error| error.to_string())?;
    }
    Ok(Some(svg))
}

/// Turns points into steps. A sloping line across a pause would suggest a gradual recovery.
fn held_until_next(points: &[(f64, f64)], end: f64) -> Vec<(f64, f64)> {
    let ends = points.iter().skip(1).map(|(at, _)| *at).chain([end]);
    let steps = points.iter().zip(ends);
    Vec::from_iter(steps.flat_map(|(&(from, value), to)| [(from, value), (to, value)]))
}

/// Draws the cumulative distribution of a series, unless it has fewer than two distinct values.
pub(super) fn draw_distribution(series: &Series) -> Result<Option<String>, String> {
    let mut values = series.sorted();
    values.retain(|value| value.abs() < 1e12);
    let (least, most) = match values[..] {
        [least, .., most] if least < most => (least, most),
        _ => return Ok(None),
    };
    let unit = symbol(&series.unit);
    let mut svg = String::new();
    {
        let area = SVGBackend::with_string(&mut svg, CURVE_SIZE).into_drawing_area();
        // This is a macro because linear and logarithmic charts have different types.
        macro_rules! draw {
            ($axis:expr, $title:expr) => {
                let mut chart = ChartBuilder::on(&area)
                    .margin(10)
                    .margin_right(20)
                    .x_label_area_size(40)
                    .y_label_area_size(42)
                    .build_cartesian_2d($axis, 0.0..100.0)
                    .map_err(|error| error.to_string())?;
                chart
                    .configure_mesh()
                    .max_light_lines(0)
                    .bold_line_style(BLACK.mix(0.1))
                    .label_style(FONT)
                    .x_labels(5)
                    .y_labels(3)
                    .x_label_formatter(&tick_label)
                    .y_label_formatter(&|share| format!("{share:.0} %"))
                    .x_desc($title)
                    .draw()
                    .map_err(|error| error.to_string())?;
                let curve = LineSeries::new(step_curve_points(&values), COLOURS[0].stroke_width(2));
                chart
                    .draw_series(curve)
                    .map_err(|error| error.to_string())?;
            };
        }
        if least >= 1e-3 && most > least * LOGARITHMIC_RATIO {
            draw!(
                (least / 1.2..most * 1.2).log_scale(),
                format!("{unit} (logarithmic)")
            );
        } else {
            let room = ((most - least) * 0.05).max(1e-3);
            draw!(least - room..most + room, unit);
        }
        area.present().map_err(|error| error.to_string())?;
    }
    Ok(Some(svg))
}

/// Returns the points of a curve that rises from 0 to 100 % over the sorted `values`.
fn step_curve_points(values: &[f64]) -> Vec<(f64, f64)> {
    let share = |rank: usize| 100.0 * rank as f64 / values.len() as f64;
    let mut points = Vec::new();
    let mut rank = 0;
    for step in values.chunks(values.len().div_ceil(STEPS_MAX)) {
        points.push((step[0], share(rank)));
        rank += step.len();
        points.push((step[step.len() - 1], share(rank)));
    }
    points
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_latency_is_drawn_level_across_its_pause() {
        let steps = super::held_until_next(&[(1.0, 6000.0), (7.0, 2.0)], 8.0);
        assert_eq!(
            steps,
            [(1.0, 6000.0), (7.0, 6000.0), (7.0, 2.0), (8.0, 2.0)]
        );
    }
}
