//! A node's identity: its own key pair, which other nodes recognize by its fingerprint.
//!
//! ```text
//!   /etc/qctl/node.key   PKCS #8 in PEM, mode 0600
//! ```
//!
//! TLS requires a certificate, so the node generates one from its key at each start. Peers trust
//! only the public key. They ignore the certificate's name, issuer and dates.
//!
//! Invariants:
//! * an existing key is replaced only after an admission, and never if it is invalid;
//! * a key that other users may have read is refused.

use crate::{files, random};
use data_encoding::HEXLOWER;
use rcgen::{CertificateParams, KeyPair, PKCS_ECDSA_P256_SHA256};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer};
use scsi::host::files::create_dirs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::{fmt, io};

/// The name of the key's file.
pub(crate) const KEY_FILE_NAME: &str = "node.key";

/// Maximum size of the key file. A generated key takes about 250 bytes, but a user-supplied key of
/// another type may be larger.
const FILE_BYTES_MAX: u64 = 16 * 1024;

/// The SHA-256 of a node's public key, which identifies the node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Fingerprint(pub(crate) [u8; 32]);

impl Fingerprint {
    /// The fingerprint of a certificate's public key.
    pub(crate) fn of(certificate: &CertificateDer<'_>) -> Result<Self, rustls::Error> {
        let parsed = rustls::server::ParsedCertificate::try_from(certificate)?;
        Ok(Self(random::sha256(&parsed.subject_public_key_info())))
    }
}

/// Formats the fingerprint as 64 hexadecimal digits.
impl fmt::Display for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&HEXLOWER.encode(&self.0))
    }
}

impl fmt::Debug for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl FromStr for Fingerprint {
    type Err = ParseFingerprintError;

    fn from_str(text: &str) -> Result<Self, ParseFingerprintError> {
        let bytes = HEXLOWER.decode(text.as_bytes()).ok();
        let bytes = bytes.and_then(|bytes| bytes.try_into().ok());
        bytes.map(Self).ok_or(ParseFingerprintError)
    }
}

/// The error for a string that is not a valid fingerprint.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("a fingerprint must be 64 hexadecimal digits")]
pub struct ParseFingerprintError;

/// Why a node's identity could not be loaded or created. Nothing was changed.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    /// The key cannot be read or written.
    #[error("cannot use the node's key {}: {source}", .path.display())]
    File {
        /// The key file.
        path: PathBuf,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// The key file contains no private key in a supported format.
    #[error(
        "{} does not contain a private key ({why}); restore the file from a backup, or \
         move it aside and rejoin the cluster",
        .path.display()
    )]
    Damaged {
        /// The file.
        path: PathBuf,
        /// The parse error.
        why: String,
    },
    /// The key is readable by users other than its owner.
    #[error(
        "{} is readable by other users (mode {mode:04o}); run chmod 600 on it or, if \
         the key may have leaked, move it aside and rejoin the cluster",
        .path.display()
    )]
    Exposed {
        /// The file.
        path: PathBuf,
        /// The file's permission bits.
        mode: u32,
    },
    /// The host cannot provide random numbers, or signing with the key failed.
    #[error("cannot generate a key: {0}")]
    Key(String),
}

/// A node's key pair and its self-signed certificate.
pub struct Identity {
    key: PrivatePkcs8KeyDer<'static>,
    certificate: CertificateDer<'static>,
    fingerprint: Fingerprint,
}

/// Omits the private key.
impl fmt::Debug for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Identity").field(&self.fingerprint).finish()
    }
}

impl Identity {
    /// Loads the identity from this directory (`/etc/qctl`), creating it if there is none.
    ///
    /// # Errors
    /// [`IdentityError`]; an existing key is left unchanged.
    pub fn open_or_make(dir: &Path) -> Result<Self, IdentityError> {
        if let Some(identity) = Self::open(dir)? {
            return Ok(identity);
        }
        let path = dir.join(KEY_FILE_NAME);
        let failed = |source| IdentityError::File {
            path: path.clone(),
            source,
        };
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)
            .map_err(|error| IdentityError::Key(error.to_string()))?;
        create_dirs(dir).map_err(failed)?;
        files::create(&path, 0o600, key.serialize_pem().as_bytes()).map_err(failed)?;
        // Read the key back from disk. If another process created the key file first, use that
        // process's key.
        let made = Self::open(dir)?;
        made.ok_or_else(|| failed(io::ErrorKind::NotFound.into()))
    }

    /// Loads the identity from this directory, if there is one.
    ///
    /// # Errors
    /// [`IdentityError`].
    pub fn open(dir: &Path) -> Result<Option<Self>, IdentityError> {
        let path = dir.join(KEY_FILE_NAME);
        let failed = |source| IdentityError::File {
            path: path.clone(),
            source,
        };
        let Some(text) = files::read(&path, FILE_BYTES_MAX).map_err(failed)? else {
            return Ok(None);
        };
        let mode = std::fs::metadata(&path)
            .map_err(failed)?
            .permissions()
            .mode()
            & 0o7777;
        if mode & 0o077 != 0 {
            return Err(IdentityError::Exposed { path, mode });
        }
        let damaged = |why: String| IdentityError::Damaged {
            path: path.clone(),
            why,
        };
        let key = PrivatePkcs8KeyDer::from_pem_slice(&text)
            .map_err(|error| damaged(error.to_string()))?;
        Self::from_private_key(key).map(Some).map_err(damaged)
    }

    fn from_private_key(key: PrivatePkcs8KeyDer<'static>) -> Result<Self, String> {
        let text = |error: rcgen::Error| error.to_string();
        let pair = KeyPair::try_from(&key).map_err(text)?;
        let parameters = CertificateParams::new([SERVER_NAME.to_owned()]).map_err(text)?;
        let certificate = parameters.self_signed(&pair).map_err(text)?.der().clone();
        let fingerprint = Fingerprint::of(&certificate).map_err(|error| error.to_string())?;
        Ok(Self {
            key,
            certificate,
            fingerprint,
        })
    }

    /// Returns the fingerprint by which other nodes recognize this node.
    #[must_use]
    pub const fn fingerprint(&self) -> Fingerprint {
        self.fingerprint
    }

    pub(crate) const fn certificate(&self) -> &CertificateDer<'static> {
        &self.certificate
    }

    pub(crate) fn key(&self) -> PrivatePkcs8KeyDer<'static> {
        self.key.clone_key()
    }
}

/// The server name in every certificate. TLS requires a name, but nodes never check it.
pub(crate) const SERVER_NAME: &str = "qctl";
