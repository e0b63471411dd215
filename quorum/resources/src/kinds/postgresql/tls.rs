//! Turns TLS on for a server whose administrator has not decided about it, so that replication is
//! encrypted.

use super::config::quoted;
use super::server::Server;
use crate::kinds::Trouble;
use crate::kinds::standby::{files, tool};

/// The file with a self-signed certificate and its key. It is empty if the server lacks TLS.
const KEY_FILE: &str = "tls.pem";

/// The note and the fact of a primary that has started with TLS.
pub(super) const IS_ON: &str = "tls";

/// What a connection to such a primary demands. Channel binding proves by the password that the
/// certificate is the primary's, so nothing has to verify it.
pub(super) const CONNECTION_OPTIONS: &str = " sslmode=require channel_binding=require";

/// Returns whether the server would start with TLS.
pub(super) fn is_on(server: &Server) -> Result<bool, Trouble> {
    Ok(match server.config().get("ssl") {
        Some(value) => ["on", "true", "yes", "1"].contains(&&*value.to_lowercase()),
        None => !default_settings(server)?.is_empty(),
    })
}

/// Returns the default settings for TLS.
pub(super) fn default_settings(server: &Server) -> Result<String, Trouble> {
    if (server.config().lines.iter()).any(|line| line.name.starts_with("ssl")) {
        return Ok(String::new());
    }
    let path = server.directory.join(KEY_FILE);
    let text = match files::read(&path) {
        Some(text) => text,
        None if is_built_with_tls(server)? => self_signed()?,
        None => String::new(),
    };
    if !path.exists() {
        files::write_for_user(&path, &text, server.uid())?;
    }
    if text.is_empty() {
        return Ok(text);
    }
    let path = quoted(&path.to_string_lossy());
    Ok(format!(
        "ssl = on\nssl_cert_file = {path}\nssl_key_file = {path}\n"
    ))
}

/// A server that was built without TLS has no ciphers, and would not start with `ssl = on`.
fn is_built_with_tls(server: &Server) -> Result<bool, Trouble> {
    let settings = tool::run_for_output(server.command("postgres")?.arg("--describe-config"))?;
    let ciphers = settings
        .lines()
        .find(|line| line.starts_with("ssl_ciphers\t"));
    Ok(ciphers.is_some_and(|line| !line.contains("\tnone\t")))
}

fn self_signed() -> Result<String, Trouble> {
    let made = rcgen::generate_simple_self_signed(["qctl".to_owned()]);
    let made = made.map_err(|why| Trouble(format!("cannot make a certificate: {why}")))?;
    Ok(made.cert.pem() + &made.signing_key.serialize_pem())
}
