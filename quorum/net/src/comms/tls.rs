//! TLS configuration: certificates are validated by fingerprint, and every handshake is a full one.
//!
//! A resumed session presents no certificate, and would let a removed node back in. Tickets, stored
//! sessions and early data are therefore disabled.

use super::roster::Roster;
use crate::identity::{Fingerprint, Identity};
use crate::invite::Invitations;
use quinn::crypto::rustls::{HandshakeData, QuicClientConfig, QuicServerConfig};
use quorum_arbiter::host::now;
use rustls::client::Resumption;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::NoServerSessionStorage;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, NamedGroup,
    PeerIncompatible, SignatureScheme,
};
use std::sync::Arc;

/// The ALPN name of the heartbeat protocol, with its version.
pub(super) const ALPN_BEATS: &[u8] = b"qctl-beats/1";
/// The heartbeat protocol in which sealed datagrams bypass QUIC once the connection works.
pub(super) const ALPN_SEALED_BEATS: &[u8] = b"qctl-beats/3";
/// The heartbeat protocol in which a session outlives its connection, and an empty sealed datagram
/// requests an acknowledgement.
pub(super) const ALPN_LASTING_BEATS: &[u8] = b"qctl-beats/4";
pub(super) const ALPN_RECORDS: &[u8] = b"qctl-records/1";
pub(super) const ALPN_JOIN: &[u8] = b"qctl-join/1";

/// The TLS library's error message about a key or setting.
pub(super) type TlsErrorMessage = String;

/// Returns the cryptography provider for TLS.
pub fn provider() -> Arc<CryptoProvider> {
    #[expect(
        deprecated,
        reason = "this provider lacks post-quantum algorithms, but the alternative needs a C++ toolchain to build"
    )]
    let provider = rustls::crypto::ring::default_provider();
    Arc::new(provider)
}

/// Returns the QUIC server configuration. The server normally admits only nodes in the peer list.
/// While an invitation is open, it admits any client.
pub(super) fn quic_server_config(
    identity: &Identity,
    protocols: &[&[u8]],
    roster: Arc<Roster>,
    invitations: Option<Invitations>,
) -> Result<QuicServerConfig, TlsErrorMessage> {
    let admits = move |key| {
        let is_inviting = |open: &Invitations| open.remembers_any(now());
        roster.number(key).is_some() || invitations.as_ref().is_some_and(is_inviting)
    };
    let config = server_config(identity, protocols, admits)?;
    QuicServerConfig::try_from(config).map_err(|error| error.to_string())
}

/// Returns a server configuration for any transport, which admits only the keys that `admits`
/// accepts.
pub(crate) fn server_config(
    identity: &Identity,
    protocols: &[&[u8]],
    admits: impl Fn(Fingerprint) -> bool + Send + Sync + 'static,
) -> Result<rustls::ServerConfig, TlsErrorMessage> {
    let provider = provider();
    let callers = ClientKeyVerifier {
        admits: Box::new(admits),
        algorithms: provider.signature_verification_algorithms,
    };
    let mut config = rustls::ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13])
        .map_err(|error| error.to_string())?
        .with_client_cert_verifier(Arc::new(callers))
        .with_single_cert(vec![identity.certificate().clone()], identity.key().into())
        .map_err(|error| error.to_string())?;
    config.alpn_protocols = protocols.iter().map(|name| name.to_vec()).collect();
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    config.max_early_data_size = 0;
    Ok(config)
}

/// Returns a QUIC client configuration that offers `protocols` and accepts only the fingerprint
/// `wanted`.
pub(super) fn quic_client_config(
    identity: &Identity,
    protocols: &[&[u8]],
    wanted: Fingerprint,
) -> Result<QuicClientConfig, TlsErrorMessage> {
    let config = client_config(identity, protocols, wanted)?;
    QuicClientConfig::try_from(config).map_err(|error| error.to_string())
}

/// Like `client`, for any transport.
pub(crate) fn client_config(
    identity: &Identity,
    protocols: &[&[u8]],
    wanted: Fingerprint,
) -> Result<rustls::ClientConfig, TlsErrorMessage> {
    let mut provider = provider();
    // By default each dial also computes a P-384 key share, which costs more than all the rest.
    // The nodes' keys are P-256, and X25519 has the same strength.
    Arc::make_mut(&mut provider)
        .kx_groups
        .retain(|group| group.name() == NamedGroup::X25519);
    let verifier = PinnedServerVerifier {
        wanted,
        algorithms: provider.signature_verification_algorithms,
    };
    let mut config = rustls::ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13])
        .map_err(|error| error.to_string())?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier))
        .with_client_auth_cert(vec![identity.certificate().clone()], identity.key().into())
        .map_err(|error| error.to_string())?;
    config.alpn_protocols = protocols.iter().map(|name| name.to_vec()).collect();
    config.resumption = Resumption::disabled();
    config.enable_early_data = false;
    Ok(config)
}

/// Returns the peer's fingerprint and the negotiated protocol. Returns `None` if either is missing,
/// which cannot happen after a successful handshake.
pub(super) fn peer_identity(connection: &quinn::Connection) -> Option<(Fingerprint, Vec<u8>)> {
    let certificates = connection.peer_identity()?;
    let certificates = certificates
        .downcast::<Vec<CertificateDer<'static>>>()
        .ok()?;
    let fingerprint = Fingerprint::of(certificates.first()?).ok()?;
    let handshake = connection
        .handshake_data()?
        .downcast::<HandshakeData>()
        .ok()?;
    Some((fingerprint, handshake.protocol?))
}

struct ClientKeyVerifier {
    admits: Box<dyn Fn(Fingerprint) -> bool + Send + Sync>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl std::fmt::Debug for ClientKeyVerifier {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Callers").finish_non_exhaustive()
    }
}

impl ClientCertVerifier for ClientKeyVerifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        _more: &[CertificateDer<'_>],
        _today: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        if (self.admits)(Fingerprint::of(certificate)?) {
            Ok(ClientCertVerified::assertion())
        } else {
            Err(CertificateError::ApplicationVerificationFailure.into())
        }
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _certificate: &CertificateDer<'_>,
        _signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(PeerIncompatible::Tls13RequiredForQuic.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

#[derive(Debug)]
struct PinnedServerVerifier {
    wanted: Fingerprint,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for PinnedServerVerifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        _more: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        _revocation: &[u8],
        _today: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if Fingerprint::of(certificate)? == self.wanted {
            Ok(ServerCertVerified::assertion())
        } else {
            Err(CertificateError::ApplicationVerificationFailure.into())
        }
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _certificate: &CertificateDer<'_>,
        _signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(PeerIncompatible::Tls13RequiredForQuic.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
