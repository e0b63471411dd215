//! The node's HTTPS certificate: the administrator's, or a self-signed one.
//!
//! The self-signed certificate does not use the key that identifies the node to its peers. The
//! certificate is stored, so that a browser's security exception and a script's saved copy stay
//! valid. It is reissued only when a required name is missing from it.
//! For the same reason, the cluster's address has a separate one.

use super::ListenSettings;
use crate::probes::validity::Validity;
use data_encoding::HEXUPPER;
use quorum_net::{comms, files, random};
use rcgen::{CertificateParams, DnType, ExtendedKeyUsagePurpose, KeyPair};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::server::ParsedCertificate;
use rustls::{ServerConfig, version};
use std::error::Error;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The files of the self-signed certificate, in the node's directory.
const OWN_FILES: [&str; 2] = ["https.crt", "https.key"];

/// The files of the self-signed certificate for the cluster's address.
const FLOATING_FILES: [&str; 2] = ["https-cluster.crt", "https-cluster.key"];

/// A long chain has a few kilobytes.
const FILE_BYTES_MAX: u64 = 256 * 1024;

type Failure = Box<dyn Error + Send + Sync>;

/// Why no certificate was loaded.
#[derive(Debug, thiserror::Error)]
pub(super) enum LoadError {
    /// Its files cannot be read, written or used.
    #[error("cannot use the certificate: {0}")]
    Unusable(String),
    /// The attempt has no result.
    #[error("{0}")]
    Unfinished(String),
}

/// A certificate with its key, ready for handshakes.
pub(super) struct Certificate {
    /// The certificate for the cluster's address, if that is a different one.
    pub(super) floating: Option<Arc<Self>>,
    pub(super) settings: Arc<ServerConfig>,
    pub(super) validity: Validity,
    leaf: CertificateDer<'static>,
}

impl Certificate {
    /// Loads the certificate, which may block.
    pub(super) fn load(directory: &Path, listen: &ListenSettings) -> Result<Self, LoadError> {
        let loaded = match &listen.files {
            Some((certificate, key)) => Self::read(certificate, key),
            None => Self::self_signed(directory, listen),
        };
        loaded.map_err(|why| LoadError::Unusable(why.to_string()))
    }

    /// Returns whether the certificate is valid for this host name or address.
    pub(super) fn is_valid_for_host(&self, host: &str) -> bool {
        match (
            ParsedCertificate::try_from(&self.leaf),
            ServerName::try_from(host),
        ) {
            (Ok(leaf), Ok(name)) => rustls::client::verify_server_name(&leaf, &name).is_ok(),
            _ => false,
        }
    }

    /// Returns the SHA-256 fingerprint, formatted as in browsers.
    pub(super) fn fingerprint(&self) -> String {
        let bytes = random::sha256(&self.leaf).map(|byte| HEXUPPER.encode(&[byte]));
        bytes.join(":")
    }

    fn read(certificate: &Path, key: &Path) -> Result<Self, Failure> {
        let named = |path: &Path, why: &dyn std::fmt::Display| format!("{}: {why}", path.display());
        let read = |path: &Path| match files::read(path, FILE_BYTES_MAX) {
            Ok(bytes) => bytes.ok_or_else(|| named(path, &"no such file")),
            Err(why) => Err(named(path, &why)),
        };
        // Discard the PEM parser's errors, because they may quote the file's contents.
        let chain: Result<Vec<_>, _> =
            CertificateDer::pem_slice_iter(&read(certificate)?).collect();
        let chain = chain.unwrap_or_default();
        let leaf = chain.first().cloned();
        let leaf = leaf.ok_or_else(|| named(certificate, &"no PEM certificate found"))?;
        let validity = Validity::from_der(&leaf)
            .ok_or_else(|| named(certificate, &"the certificate is malformed"))?;
        let secret = PrivateKeyDer::from_pem_slice(&read(key)?);
        let secret = secret.map_err(|_quotes| named(key, &"no unencrypted PEM key found"))?;
        let mut settings = ServerConfig::builder_with_provider(comms::provider())
            .with_protocol_versions(&[&version::TLS13])?
            .with_no_client_auth()
            .with_single_cert(chain, secret)
            .map_err(|why| named(key, &why))?;
        settings.alpn_protocols = vec![b"http/1.1".to_vec()];
        let settings = Arc::new(settings);
        Ok(Self {
            floating: None,
            settings,
            validity,
            leaf,
        })
    }

    fn self_signed(directory: &Path, listen: &ListenSettings) -> Result<Self, Failure> {
        let load = |files: [&str; 2], title, addresses: &[SocketAddr]| {
            let addresses = addresses.iter().map(|address| address.ip().to_string());
            let names = listen.hosts.iter().cloned().chain(addresses).collect();
            Self::read_or_issue(files.map(|name| directory.join(name)), title, names)
        };
        let mut own = load(OWN_FILES, "qctl", &listen.addresses)?;
        // A full disk must not close the node's own addresses. Until a later load succeeds, the
        // cluster's address is served with the node's certificate.
        own.floating = listen
            .floating
            .and_then(|address| load(FLOATING_FILES, "qctl cluster", &[address]).ok())
            .map(Arc::new);
        Ok(own)
    }

    fn read_or_issue(
        [certificate, key]: [PathBuf; 2],
        title: &str,
        mut names: Vec<String>,
    ) -> Result<Self, Failure> {
        names.retain(|name| ServerName::try_from(name.as_str()).is_ok());
        if let Ok(present) = Self::read(&certificate, &key)
            && names.iter().all(|name| present.is_valid_for_host(name))
        {
            return Ok(present);
        }
        let title = format!("{title} {}", names.first().map_or("", String::as_str));
        let mut parameters = CertificateParams::new(names)?;
        parameters
            .distinguished_name
            .push(DnType::CommonName, title);
        parameters.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        let pair = KeyPair::generate()?;
        let issued = parameters.self_signed(&pair)?;
        files::replace(&key, 0o600, pair.serialize_pem().as_bytes())?;
        files::replace(&certificate, 0o644, issued.pem().as_bytes())?;
        Self::read(&certificate, &key)
    }
}
