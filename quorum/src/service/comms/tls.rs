//! What TLS is told: certificates are judged by their fingerprints, and every handshake is a whole one.
//!
//! A session that is resumed asks for no certificate, and would let a removed node back in. So there are no tickets,
//! no stored sessions, and no early data.

use super::roster::Roster;
use crate::host::now;
use crate::service::identity::{Fingerprint, Identity};
use crate::service::invite::Invitations;
use quinn::crypto::rustls::{HandshakeData, QuicClientConfig, QuicServerConfig};
use rustls::client::Resumption;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::NoServerSessionStorage;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, PeerIncompatible,
    SignatureScheme,
};
use std::sync::Arc;

/// What the two ends of a connection want of each other, with its version.
pub(super) const BEATS: &[u8] = b"qctl-beats/1";
/// The same, with datagrams that are sealed beside QUIC as soon as the connection works.
pub(super) const SEALED_BEATS: &[u8] = b"qctl-beats/3";
pub(super) const RECORDS: &[u8] = b"qctl-records/1";
pub(super) const JOIN: &[u8] = b"qctl-join/1";

/// What is wrong with a key or a setting, in the library's words.
pub(super) type Text = String;

pub(in crate::service) fn provider() -> Arc<CryptoProvider> {
    #[expect(
        deprecated,
        reason = "it has no post-quantum algorithms; the one that has them wants a C++ toolchain to build"
    )]
    let provider = rustls::crypto::ring::default_provider();
    Arc::new(provider)
}

/// The side that is called. Only a node of the roster gets through its handshake, or anybody while somebody is invited.
pub(super) fn server(
    identity: &Identity,
    protocols: &[&[u8]],
    roster: Arc<Roster>,
    invitations: Option<Invitations>,
) -> Result<QuicServerConfig, Text> {
    let admits = move |key| {
        let is_inviting = |open: &Invitations| open.any(now());
        roster.number(key).is_some() || invitations.as_ref().is_some_and(is_inviting)
    };
    let config = server_config(identity, protocols, admits)?;
    QuicServerConfig::try_from(config).map_err(|error| error.to_string())
}

/// The same for any transport. Only a key that `admits` accepts gets through the handshake.
pub(in crate::service) fn server_config(
    identity: &Identity,
    protocols: &[&[u8]],
    admits: impl Fn(Fingerprint) -> bool + Send + Sync + 'static,
) -> Result<rustls::ServerConfig, Text> {
    let provider = provider();
    let callers = Callers {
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

/// The side that calls: it talks to the node of this fingerprint only, in one of these protocols.
pub(super) fn client(
    identity: &Identity,
    protocols: &[&[u8]],
    wanted: Fingerprint,
) -> Result<QuicClientConfig, Text> {
    let config = client_config(identity, protocols, wanted)?;
    QuicClientConfig::try_from(config).map_err(|error| error.to_string())
}

/// The same for any transport.
pub(in crate::service) fn client_config(
    identity: &Identity,
    protocols: &[&[u8]],
    wanted: Fingerprint,
) -> Result<rustls::ClientConfig, Text> {
    let provider = provider();
    let called = Called {
        wanted,
        algorithms: provider.signature_verification_algorithms,
    };
    let mut config = rustls::ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13])
        .map_err(|error| error.to_string())?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(called))
        .with_client_auth_cert(vec![identity.certificate().clone()], identity.key().into())
        .map_err(|error| error.to_string())?;
    config.alpn_protocols = protocols.iter().map(|name| name.to_vec()).collect();
    config.resumption = Resumption::disabled();
    config.enable_early_data = false;
    Ok(config)
}

/// Who is at the other end, and what for. None from a peer that showed nothing, which no handshake lets through.
pub(super) fn who(connection: &quinn::Connection) -> Option<(Fingerprint, Vec<u8>)> {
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

struct Callers {
    admits: Box<dyn Fn(Fingerprint) -> bool + Send + Sync>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl std::fmt::Debug for Callers {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Callers").finish_non_exhaustive()
    }
}

impl ClientCertVerifier for Callers {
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
struct Called {
    wanted: Fingerprint,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for Called {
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
