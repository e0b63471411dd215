//! `qctl log dump`: prints a log's contents, record by record.

use super::{failure, json, location};
use crate::common::Context;
use crate::common::exit::{Exit, Failure};
use crate::common::output::{DETAIL_STYLE, ERROR_STYLE, HEADING_STYLE, Line};
use crate::common::words::quoted;
use crate::disk::superblock::{Number, Owner, describe_owner};
use anstyle::Style;
use data_encoding::HEXLOWER;
use qlog::inspect::{Item, dump};
use qlog::{Epoch, Generation, Lsn};
use schemars::JsonSchema;
use serde::Serialize;
use std::io::{self, Write};
use std::path::PathBuf;

/// Number of bytes shown per record without `--data`.
const PREVIEW_BYTES: usize = 48;
/// Number of bytes per line of a hexadecimal dump.
const BYTES_PER_LINE: usize = 16;

/// `qctl log dump`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Shows everything in the log, including records covered by a checkpoint. Damage
is reported where it occurs, and the dump continues past it. Records that a
deposed owner wrote past its successor's cut-off point are invalid and not
shown. With --json, prints one line per item. Exits with 3 if damage is found.

Examples:
  qctl log dump /var/lib/quorum.log --from 1200 --to 1300
  qctl log dump /var/lib/quorum.log --from 1207 --to 1207 --data
  qctl --json log dump /dev/sdb1 --data")]
pub(crate) struct Args {
    /// The file or block device
    #[arg(value_name = "LOG")]
    path: PathBuf,
    /// The first record
    #[arg(
        long,
        value_name = "LSN",
        default_value_t = 0,
        hide_default_value = true
    )]
    from: u64,
    /// The last record
    #[arg(long, value_name = "LSN", default_value_t = u64::MAX - 1, hide_default_value = true)]
    to: u64,
    /// Print all bytes of each record, in hexadecimal
    #[arg(long)]
    data: bool,
}

impl Args {
    /// Dumps the log.
    pub(crate) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        if self.from > self.to {
            return Err(Failure::usage(
                format!("--from {} is greater than --to {}", self.from, self.to),
                "give the smaller number to --from",
            ));
        }
        let (_, storage) = location::open(&self.path, context)?;
        let wanted = Lsn(self.from)..Lsn(self.to.saturating_add(1));
        let storage = qlog::storage::CheckedReads::new(&storage);
        let failed = |error| failure::from_open(&self.path, &error);
        let items = dump(&storage, wanted);
        let items = storage.check().and(items).map_err(failed)?;
        let (mut damaged, mut is_empty) = (0_u64, true);
        let readable = items.take_while(|_| storage.check().is_ok());
        context.output.lines(readable.map(|item| {
            is_empty = false;
            damaged += u64::from(matches!(item, Item::Damage { .. }));
            let all = self.data;
            DumpLine { item, all }
        }))?;
        if context.output.is_closed() {
            return Ok(Exit::Done);
        }
        storage.check().map_err(failed)?;
        if is_empty {
            context.output.message("no records to show");
        }
        if damaged == 0 {
            return Ok(Exit::Done);
        }
        let name = self.path.display();
        Err(Failure::new(
            Exit::Medium,
            format!("{name}: {damaged} damaged regions"),
            format!("qctl log verify {}   (shows what was lost)", quoted(&name)),
        ))
    }
}

struct DumpLine {
    item: Item,
    all: bool,
}

/// Writes the first [`PREVIEW_BYTES`] as ASCII, with a dot for each unprintable byte.
fn write_printable(page: &mut impl Write, bytes: &[u8]) -> io::Result<()> {
    let mut shown = [b'.'; PREVIEW_BYTES];
    for (shown, byte) in shown.iter_mut().zip(bytes) {
        if matches!(byte, b' '..=b'~') {
            *shown = *byte;
        }
    }
    page.write_all(&shown[..bytes.len().min(PREVIEW_BYTES)])
}

/// Ends a record's line with its first bytes.
fn write_preview(page: &mut impl Write, bytes: &[u8], is_coloured: bool) -> io::Result<()> {
    if is_coloured {
        DETAIL_STYLE.write_to(page)?;
    }
    write_printable(page, bytes)?;
    if bytes.len() > PREVIEW_BYTES {
        write!(page, "…")?;
    }
    if is_coloured {
        DETAIL_STYLE.write_reset_to(page)?;
    }
    writeln!(page)
}

/// One item of a log, printed as one line of a stream.
#[derive(Serialize, JsonSchema)]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub(crate) enum Document {
    Record {
        #[serde(flatten)]
        frame: Frame,
        bytes: usize,
        /// All bytes in hexadecimal, with --data.
        #[serde(skip_serializing_if = "Option::is_none")]
        data: Option<String>,
    },
    EpochStart {
        #[serde(flatten)]
        frame: Frame,
        owner: Owner,
        cut_lsn: json::Lsn,
    },
    Seal(Frame),
    Damage {
        /// The LSN of the next record.
        lsn: json::Lsn,
        /// The generation of the segment.
        generation: Number,
        from: u64,
        to: u64,
        resumed_at_lsn: Option<json::Lsn>,
    },
}

#[derive(Serialize, JsonSchema)]
pub(crate) struct Frame {
    /// The LSN of this record or, for other items, of the next record.
    lsn: json::Lsn,
    epoch: Number,
    /// The generation of the segment.
    generation: Number,
    /// The frame's offset, in bytes from the start of the log's region.
    frame_offset: u64,
}

impl Line for DumpLine {
    const SCHEMA: &'static str = "log-dump";

    fn json(&self) -> impl Serialize {
        let frame = |lsn: Lsn, epoch: Epoch, generation: Generation, frame_offset| Frame {
            lsn: lsn.into(),
            epoch: epoch.into(),
            generation: generation.into(),
            frame_offset,
        };
        match &self.item {
            Item::Record {
                lsn,
                epoch,
                generation,
                offset,
                bytes,
            } => Document::Record {
                frame: frame(*lsn, *epoch, *generation, *offset),
                bytes: bytes.len(),
                data: self.all.then(|| HEXLOWER.encode(bytes)),
            },
            Item::EpochStart {
                lsn,
                generation,
                offset,
                started,
            } => Document::EpochStart {
                frame: frame(*lsn, started.epoch, *generation, *offset),
                owner: started.owner.into(),
                cut_lsn: started.cut.into(),
            },
            Item::Seal {
                lsn,
                epoch,
                generation,
                offset,
            } => Document::Seal(frame(*lsn, *epoch, *generation, *offset)),
            Item::Damage {
                lsn,
                generation,
                range,
                resumed_at,
            } => Document::Damage {
                lsn: (*lsn).into(),
                generation: (*generation).into(),
                from: range.start,
                to: range.end,
                resumed_at_lsn: resumed_at.map(json::Lsn::from),
            },
        }
    }

    fn text(&self, page: &mut impl Write, is_coloured: bool) -> io::Result<()> {
        let styled = |style| if is_coloured { style } else { Style::new() };
        let (heading, error) = (styled(HEADING_STYLE), styled(ERROR_STYLE));
        match &self.item {
            Item::Record {
                lsn, epoch, bytes, ..
            } => {
                write!(
                    page,
                    "{lsn:>10}  epoch {epoch:<4} {:>8} bytes  ",
                    bytes.len()
                )?;
                if !self.all {
                    return write_preview(page, bytes, is_coloured);
                }
                writeln!(page)?;
                for (index, line) in bytes.chunks(BYTES_PER_LINE).enumerate() {
                    let (offset, digits) = (index * BYTES_PER_LINE, HEXLOWER.encode(line));
                    write!(page, "            {offset:06x}  {digits:<32}  ")?;
                    write_printable(page, line)?;
                    writeln!(page)?;
                }
                Ok(())
            }
            Item::EpochStart { lsn, started, .. } => writeln!(
                page,
                "{lsn:>10}  {heading}epoch {} begins{heading:#}: {}; older epochs end before LSN {}",
                started.epoch,
                describe_owner(started.owner),
                started.cut
            ),
            Item::Seal { lsn, epoch, .. } => {
                writeln!(
                    page,
                    "{lsn:>10}  epoch {epoch:<4} proof that no earlier record is missing"
                )
            }
            Item::Damage {
                lsn,
                range,
                resumed_at,
                ..
            } => {
                let next = resumed_at.map_or_else(
                    || "nothing after it is readable".to_owned(),
                    |resumed| format!("the next readable record is LSN {resumed}"),
                );
                writeln!(
                    page,
                    "{lsn:>10}  {error}damage{error:#} in bytes {}..{}; {next}",
                    range.start, range.end
                )
            }
        }
    }
}
