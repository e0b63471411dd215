//! How long a request keeps the node's thread busy, in processor time.
//!
//! That thread also renews the leases. [`commands`] watches it in a real owner, whose groups cannot
//! run. [`changes`] does its work in this process, for running groups.

mod changes;
mod commands;

use super::group_name;
use super::services::Services;
use std::io::{self, Write};
use std::time::Duration;

/// A fifth of the self-stop time of the profile `default`.
const GOAL: Duration = Duration::from_millis(156);

/// Who needs whom.
#[derive(Clone, Copy, Debug)]
enum Shape {
    Pairs,
    Star,
    Chain,
}

impl Shape {
    const ALL: [Self; 3] = [Self::Pairs, Self::Star, Self::Chain];

    /// Returns the group that the group with this number needs.
    fn needed_by(self, number: usize) -> Option<String> {
        let previous = number.checked_sub(1)?;
        match self {
            Self::Pairs => previous.is_multiple_of(2).then(|| group_name(previous)),
            Self::Star => Some(group_name(0)),
            Self::Chain => Some(group_name(previous)),
        }
    }
}

/// The longest burst that a request has caused.
struct Burst {
    request: String,
    time: Duration,
    is_refused: bool,
}

/// Prints a table for each part, with a row for each request and a column for each shape.
pub(crate) fn print(services: &Services, groups: usize) -> io::Result<()> {
    let title = format!("{groups} running groups on 64 nodes, in this process");
    print_table(&title, |shape| changes::measure(shape, groups))?;
    let title = format!("{groups} groups that do not run, in the owner of three nodes");
    print_table(&title, |shape| commands::measure(services, shape, groups))
}

fn print_table(title: &str, measure: impl Fn(Shape) -> io::Result<Vec<Burst>>) -> io::Result<()> {
    let columns = Shape::ALL.into_iter().map(measure);
    let columns = columns.collect::<io::Result<Vec<_>>>()?;
    let mut out = io::stdout();
    writeln!(out, "{title}; milliseconds, * if refused")?;
    let names = Shape::ALL.map(|shape| format!("{:>8} ", format!("{shape:?}").to_lowercase()));
    writeln!(out, "{:56}{}", "", names.concat())?;
    for (row, first) in columns[0].iter().enumerate() {
        write!(out, "  {:54}", first.request)?;
        for burst in columns.iter().map(|column| &column[row]) {
            let mark = if burst.is_refused { '*' } else { ' ' };
            write!(out, "{:8}{mark}", burst.time.as_millis())?;
        }
        writeln!(out)?;
    }
    let longest = columns.iter().flatten().map(|burst| burst.time).max();
    let (longest, goal) = (longest.unwrap_or_default().as_millis(), GOAL.as_millis());
    writeln!(out, "  longest burst {longest} ms   goal {goal} ms")
}
