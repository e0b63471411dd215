//! The seeds that tests play. They are fixed, unless a variable selects others.

use std::ops::Range;

/// The number in `QCTL_TESTS_SEED` if that is set, and otherwise `fixed`.
///
/// # Panics
/// If the variable is not a number.
#[must_use]
pub fn seed_or(fixed: u64) -> u64 {
    std::env::var("QCTL_TESTS_SEED").map_or(fixed, |seed| {
        seed.parse().expect("QCTL_TESTS_SEED is a number")
    })
}

/// The seeds that `SEEDS` selects, or else `usual`.
///
/// `SEEDS=200` plays that many, `SEEDS=10x` ten times the usual number, and `SEEDS=7..8` that range.
///
/// # Panics
/// If the variable has another form.
#[must_use]
pub fn seeds(usual: Range<u64>) -> Range<u64> {
    match std::env::var("SEEDS") {
        Ok(text) => select(&text, &usual).expect("SEEDS has the form 200, 10x or 7..8"),
        Err(_) => usual,
    }
}

/// Every `stride`th of `all`, or as many as `SEEDS` asks for, evenly spaced.
pub fn sample(all: Range<u64>, stride: u64) -> impl Iterator<Item = u64> {
    let usual = (all.end - all.start).div_ceil(stride);
    let asked = seeds(0..usual);
    let stride = stride * usual / (asked.end - asked.start).max(1);
    all.step_by(usize::try_from(stride.max(1)).unwrap_or(usize::MAX))
}

fn select(text: &str, usual: &Range<u64>) -> Option<Range<u64>> {
    if let Some((start, end)) = text.split_once("..") {
        return Some(start.parse().ok()?..end.parse().ok()?);
    }
    let count = match text.strip_suffix('x') {
        Some(factor) => factor.parse::<u64>().ok()? * (usual.end - usual.start),
        None => text.parse().ok()?,
    };
    Some(usual.start..usual.start + count)
}

#[cfg(test)]
mod tests {
    use super::select;

    #[test]
    fn a_count_and_a_factor_begin_at_the_usual_seed() {
        let selected = ["200", "10x", "7..8", "many"].map(|text| select(text, &(5..9)));
        assert_eq!(selected, [Some(5..205), Some(5..45), Some(7..8), None]);
    }
}
