//! Parses human-readable sizes: `64M`, `64MiB`, `64MB`, `67108864`.
//!
//! Units are always powers of 1024, because the sizes are those of disks and files made of whole
//! blocks.

/// Parses a size into bytes. Returns `None` if the text is invalid or the size overflows 64 bits.
#[must_use]
pub fn parse(text: &str) -> Option<u64> {
    let digits = text.bytes().take_while(u8::is_ascii_digit).count();
    let (number, unit) = text.split_at(digits);
    let unit = unit.trim_start().to_ascii_lowercase();
    let letter = unit.strip_suffix("ib").or_else(|| unit.strip_suffix('b'));
    let shift = match letter.unwrap_or(&unit) {
        "" if unit != "ib" => 0,
        "k" => 10,
        "m" => 20,
        "g" => 30,
        "t" => 40,
        _ => return None,
    };
    number.parse::<u64>().ok()?.checked_mul(1 << shift)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_spelling_of_a_size_means_the_same() {
        for text in [
            "64M",
            "64MiB",
            "64MB",
            "64 MiB",
            "64m",
            "65536K",
            "67108864",
            "67108864B",
        ] {
            assert_eq!(parse(text), Some(64 << 20), "{text}");
        }
        assert_eq!(parse("1TiB"), Some(1 << 40));
        for wrong in [
            "",
            "M",
            "-1M",
            "1.5G",
            "64X",
            "64iB",
            "64MM",
            "9999999999T",
            "6 4M",
            "64M ",
        ] {
            assert_eq!(parse(wrong), None, "{wrong}");
        }
    }
}
