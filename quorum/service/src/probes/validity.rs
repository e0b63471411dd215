//! Reads the validity period of an X.509 certificate (RFC 5280, section 4.1), which rustls does not
//! expose.

use serde::{Deserialize, Serialize};
use time::{Date, Month};

const INTEGER: u8 = 0x02;
const UTC_TIME: u8 = 0x17;
const GENERALIZED_TIME: u8 = 0x18;
const SEQUENCE: u8 = 0x30;
const VERSION: u8 = 0xa0;

/// When a certificate is valid, in milliseconds since 1970.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Validity {
    pub(crate) from_ms: u64,
    pub(crate) until_ms: u64,
}

impl Validity {
    /// Returns `None` if the certificate is malformed.
    pub(crate) fn from_der(mut der: &[u8]) -> Option<Self> {
        let mut certificate = take(&mut der, SEQUENCE)?;
        let mut fields = take(&mut certificate, SEQUENCE)?;
        let _optional_version = take(&mut fields, VERSION);
        let _serial = take(&mut fields, INTEGER)?;
        let _algorithm = take(&mut fields, SEQUENCE)?;
        let _issuer = take(&mut fields, SEQUENCE)?;
        let mut period = take(&mut fields, SEQUENCE)?;
        Some(Self {
            from_ms: take_time(&mut period)?,
            until_ms: take_time(&mut period)?,
        })
    }

    pub(crate) fn contains(self, wall_ms: u64) -> bool {
        (self.from_ms..=self.until_ms).contains(&wall_ms)
    }
}

/// Consumes the next element if it has this tag, and returns its content.
fn take<'a>(input: &mut &'a [u8], tag: u8) -> Option<&'a [u8]> {
    let (&first, mut rest) = input.strip_prefix(&[tag])?.split_first()?;
    let mut length = usize::from(first);
    if first >= 0x80 {
        length = rest
            .split_off(..length - 0x80)?
            .iter()
            .try_fold(0_usize, |sum, byte| {
                Some(sum.checked_mul(256)? + usize::from(*byte))
            })?;
    }
    let content = rest.split_off(..length)?;
    *input = rest;
    Some(content)
}

/// Consumes a time. One before 1970 counts as 0.
fn take_time(input: &mut &[u8]) -> Option<u64> {
    let text = take(input, UTC_TIME).or_else(|| take(input, GENERALIZED_TIME))?;
    let pairs = text.strip_suffix(b"Z")?.chunks(2);
    let pairs: Vec<u8> = pairs
        .map(|pair| str::from_utf8(pair).ok()?.parse().ok())
        .collect::<Option<_>>()?;
    let (year, &[month, day, hour, minute, second]) = pairs.split_last_chunk()?;
    let year = match *year {
        [year @ ..50] => 2000 + i32::from(year),
        [year] => 1900 + i32::from(year),
        [century, year] => 100 * i32::from(century) + i32::from(year),
        _ => return None,
    };
    let date = Date::from_calendar_date(year, Month::try_from(month).ok()?, day).ok()?;
    let time = date.with_hms(hour, minute, second).ok()?.assume_utc();
    Some(u64::try_from(time.unix_timestamp()).unwrap_or(0) * 1000)
}

#[cfg(test)]
mod tests {
    use super::Validity;
    use rcgen::{CertificateParams, KeyPair, date_time_ymd};

    fn certificate(from: i32, until: i32) -> Vec<u8> {
        let mut parameters = CertificateParams::default();
        parameters.not_before = date_time_ymd(from, 1, 1);
        parameters.not_after = date_time_ymd(until, 1, 1);
        let issued = parameters.self_signed(&KeyPair::generate().unwrap());
        issued.unwrap().der().to_vec()
    }

    #[test]
    fn years_of_two_and_four_digits_are_read() {
        for (from, until, from_ms, until_ms) in [
            (1950, 1999, 0, 915_148_800_000),
            (2049, 2050, 2_493_072_000_000, 2_524_608_000_000),
        ] {
            let read = Validity::from_der(&certificate(from, until));
            assert_eq!(read, Some(Validity { from_ms, until_ms }));
        }
    }

    #[test]
    fn truncated_or_overlong_elements_are_rejected() {
        let der = certificate(2020, 2030);
        assert!((0..der.len()).all(|length| Validity::from_der(&der[..length]).is_none()));
        assert_eq!(
            Validity::from_der(&[&[0x30], &[0xff; 200][..]].concat()),
            None
        );
    }
}
