//! A TCP proxy on loopback that can fall silent, like a pulled cable, or delay data.

use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::Duration;

/// Returns how long to hold back these bytes. The flag says whether the server has sent them.
pub type Rule = fn(bool, &[u8]) -> Option<Duration>;

/// A path to a server. While it is pulled, it holds back all data.
#[derive(Clone, Debug)]
pub struct Cable {
    /// The address to connect to.
    pub address: SocketAddr,
    /// The server for new connections, or `None` while the cable is pulled.
    server: Arc<(Mutex<Option<SocketAddr>>, Condvar)>,
    reply_delay: Arc<Mutex<Duration>>,
    rule: Arc<Mutex<Option<Rule>>>,
}

impl Cable {
    /// Starts to forward connections to `server`.
    ///
    /// # Errors
    /// When no port is free.
    pub fn to(server: SocketAddr) -> io::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let cable = Self {
            address: listener.local_addr()?,
            server: Arc::new((Mutex::new(Some(server)), Condvar::new())),
            reply_delay: Arc::default(),
            rule: Arc::default(),
        };
        let proxy = cable.clone();
        std::thread::spawn(move || {
            for near in listener.incoming().flatten() {
                // The client sees a failure as a closed connection.
                drop(proxy.connect(&near));
            }
        });
        Ok(cable)
    }

    /// Stops forwarding.
    pub fn pull(&self) {
        self.set(None);
    }

    /// Resumes forwarding. New connections go to `server`.
    pub fn plug_into(&self, server: SocketAddr) {
        self.set(Some(server));
    }

    /// Holds back everything that the server sends for this long.
    pub fn delay_replies(&self, delay: Duration) {
        *self
            .reply_delay
            .lock()
            .unwrap_or_else(PoisonError::into_inner) = delay;
    }

    /// Holds back the data that `rule` selects, and all that follows it in the same direction.
    pub fn hold_back(&self, rule: Rule) {
        *self.rule.lock().unwrap_or_else(PoisonError::into_inner) = Some(rule);
    }

    fn reply_delay(&self) -> Duration {
        *self
            .reply_delay
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    fn set(&self, server: Option<SocketAddr>) {
        *self.server.0.lock().unwrap_or_else(PoisonError::into_inner) = server;
        self.server.1.notify_all();
    }

    fn wait_until_plugged(&self) -> SocketAddr {
        let mut server = self.server.0.lock().unwrap_or_else(PoisonError::into_inner);
        loop {
            if let Some(server) = *server {
                return server;
            }
            server = self
                .server
                .1
                .wait(server)
                .unwrap_or_else(PoisonError::into_inner);
        }
    }

    fn connect(&self, near: &TcpStream) -> io::Result<()> {
        let far = TcpStream::connect(self.wait_until_plugged())?;
        for (from, to, is_reply) in [(near, &far, false), (&far, near, true)] {
            to.set_nodelay(true)?;
            let (cable, mut from, mut to) = (self.clone(), from.try_clone()?, to.try_clone()?);
            std::thread::spawn(move || {
                let mut buffer = vec![0; 1 << 16];
                while let Ok(count @ 1..) = from.read(&mut buffer) {
                    cable.wait_until_plugged();
                    if is_reply {
                        std::thread::sleep(cable.reply_delay());
                    }
                    let rule = *cable.rule.lock().unwrap_or_else(PoisonError::into_inner);
                    if let Some(delay) = rule.and_then(|rule| rule(is_reply, &buffer[..count])) {
                        std::thread::sleep(delay);
                    }
                    if to.write_all(&buffer[..count]).is_err() {
                        break;
                    }
                }
                drop(to.shutdown(Shutdown::Both));
            });
        }
        Ok(())
    }
}
