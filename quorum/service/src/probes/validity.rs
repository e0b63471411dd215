//! Reads the validity period of an X.509 certificate (RFC 5280, section 4.1), which rustls does not
//! expose.

use serde::{Deserialize, Serialize};
use x509_parser::time::ASN1Time;

/// When a certificate is valid, in milliseconds since 1970.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Validity {
    pub(crate) from_ms: u64,
    pub(crate) until_ms: u64,
}

impl Validity {
    /// Returns `None` if the certificate is malformed. A time before 1970 counts as 0.
    pub(crate) fn from_der(der: &[u8]) -> Option<Self> {
        let (_, certificate) = x509_parser::parse_x509_certificate(der).ok()?;
        let ms = |time: ASN1Time| u64::try_from(time.timestamp()).unwrap_or(0) * 1000;
        Some(Self {
            from_ms: ms(certificate.validity().not_before),
            until_ms: ms(certificate.validity().not_after),
        })
    }

    pub(crate) fn contains(self, wall_ms: u64) -> bool {
        (self.from_ms..=self.until_ms).contains(&wall_ms)
    }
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
