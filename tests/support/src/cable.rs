//! A TCP proxy on loopback that can fall silent, like a pulled cable.

use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Condvar, Mutex, PoisonError};

/// A path to a server. While it is pulled, it holds back all data.
#[derive(Clone, Debug)]
pub struct Cable {
    /// The address to connect to.
    pub address: SocketAddr,
    /// The server for new connections, or `None` while the cable is pulled.
    server: Arc<(Mutex<Option<SocketAddr>>, Condvar)>,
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
        for (from, to) in [(near, &far), (&far, near)] {
            to.set_nodelay(true)?;
            let (cable, mut from, mut to) = (self.clone(), from.try_clone()?, to.try_clone()?);
            std::thread::spawn(move || {
                let mut buffer = vec![0; 1 << 16];
                while let Ok(count @ 1..) = from.read(&mut buffer) {
                    cable.wait_until_plugged();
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
