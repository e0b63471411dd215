//! `qctl events`: what has happened, as this node knows it.

use super::host::Host;
use crate::exit::{Exit, Failure};
use crate::output::{FAINT, Report};
use crate::{Context, clock};
use quorum::service::events::Event;
use quorum::service::requests::GetEvents;
use serde_json::{Value, json};
use std::io::{self, Write};

/// `qctl events`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Events are numbered without gaps. To resume after an interruption, pass the last
number that you received to --after.")]
pub(crate) struct Args {
    /// Keep printing events as they happen
    #[arg(long, short)]
    follow: bool,
    /// Only events after this number
    #[arg(
        long,
        value_name = "NUMBER",
        default_value_t = 0,
        hide_default_value = true
    )]
    after: u64,
    /// Only events since then: a duration (10m, 2h, 1d), or a time in UTC (2026-01-31T13:05)
    #[arg(long, value_name = "TIME", value_parser = since)]
    since: Option<String>,
    /// Only events about this node, group or resource
    #[arg(long, value_name = "NAME")]
    of: Option<String>,
    #[command(flatten)]
    host: Host,
}

/// Times sort like their texts, and the beginning of one is a time, too.
fn since(text: &str) -> Result<String, String> {
    const FORM: &str = "0000-00-00T00:00:00.000";
    if let Ok(span) = crate::args::duration(text) {
        return Ok(clock::ago(span));
    }
    let time = text.trim_end_matches('Z').replacen(' ', "T", 1);
    let is_like = |(byte, form): (u8, u8)| match form {
        b'0' => byte.is_ascii_digit(),
        other => byte == other,
    };
    let has_a_day = ("0000-00-00".len()..=FORM.len()).contains(&time.len());
    if has_a_day && time.bytes().zip(FORM.bytes()).all(is_like) {
        return Ok(time);
    }
    Err("10m, 2h or 1d ago, or a time in UTC such as 2026-01-31T13:05".to_owned())
}

impl Args {
    /// Prints them.
    pub(crate) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        let wanted = GetEvents {
            after: self.after,
            follow: self.follow,
        };
        let mut has_told = false;
        for event in self.host.follow(&wanted)? {
            let event = event?;
            let about = |name: &String| event.of.contains(name);
            let since = self.since.as_ref();
            if self.of.as_ref().is_none_or(about) && since.is_none_or(|since| event.time >= *since)
            {
                has_told = true;
                context.output.event(&Line(event))?;
            }
            if context.output.is_closed() {
                break;
            }
        }
        if let Some(name) = self.of.filter(|_| !has_told && !self.follow) {
            let text = format!("no event is about {name}, as a group, a node or a resource");
            context.output.message(&text);
        }
        Ok(Exit::Done)
    }
}

struct Line(Event);

impl Report for Line {
    fn schema(&self) -> &'static str {
        "cluster-event"
    }

    fn json(&self) -> Value {
        json!(self.0)
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        let Event { time, text, .. } = &self.0;
        writeln!(page, "{FAINT}{time}{FAINT:#}  {text}")
    }
}

#[cfg(test)]
mod tests {
    use super::since;

    #[test]
    fn a_time_is_a_span_back_or_the_beginning_of_an_event_s_time() {
        for (typed, time) in [
            ("2026-01-31", "2026-01-31"),
            ("2026-01-31 13:05", "2026-01-31T13:05"),
            ("2026-01-31T13:05:09.123Z", "2026-01-31T13:05:09.123"),
        ] {
            assert_eq!(since(typed).as_deref(), Ok(time));
        }
        assert!(since("1d").unwrap() < since("1m").unwrap());
        for wrong in ["", "5", "13:05", "2026-1-31", "31.01.2026", "yesterday"] {
            assert!(since(wrong).is_err(), "{wrong}");
        }
    }
}
