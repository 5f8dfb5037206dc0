//! `--handover`: a running proxy passes its listening sockets to its successor over a Unix socket.
//!
//! The predecessor sends one message: whether it has a master, the master's name, the Unix socket itself and its TCP sockets. It
//! keeps serving until the successor replies with one byte, so a successor that fails to start changes nothing.

use std::io::{self, ErrorKind};
use std::net::{SocketAddr, TcpListener};
use std::os::fd::AsFd as _;
use std::os::unix::fs::FileTypeExt as _;
use std::path::Path;

use anyhow::{Context as _, Result, bail, ensure};
use sentinel_proto::MasterName;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, Interest};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::control::RETRY;
use super::listeners::Listeners;
use super::session::Offer;
use crate::deadlines::{REQUEST, STEP, TASK};
use crate::net::descriptors;

pub(super) struct Handover {
    socket: UnixListener,
    master: MasterName,
    predecessor: Option<Predecessor>,
}

struct Predecessor {
    stream: UnixStream,
    address: SocketAddr,
    has_master: bool,
}

impl Handover {
    /// Adds the sockets of the proxy at `path` to `inherited`, or creates `path` if none runs.
    pub(super) async fn open(
        path: &Path,
        master: &MasterName,
        inherited: &mut Vec<TcpListener>,
    ) -> Result<Self> {
        match UnixStream::connect(path).await {
            Ok(stream) => return Self::inherit(stream, master, inherited).await,
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            Err(_) if !path.metadata()?.file_type().is_socket() => {
                bail!("it is not a socket; choose another path")
            }
            Err(error) if error.kind() == ErrorKind::ConnectionRefused => std::fs::remove_file(path)?,
            Err(error) => return Err(error.into()),
        }
        Ok(Self {
            socket: UnixListener::bind(path)
                .context("choose a short path in a directory that this user can write")?,
            master: master.clone(),
            predecessor: None,
        })
    }

    async fn inherit(
        stream: UnixStream,
        master: &MasterName,
        inherited: &mut Vec<TcpListener>,
    ) -> Result<Self> {
        ensure!(
            is_same_user(&stream),
            "another user's process listens there; run as that user, or choose another path"
        );
        let message = stream.async_io(Interest::READABLE, || descriptors::receive(&stream));
        let (text, sockets) = timeout(STEP, message)
            .await
            .context("the running proxy does not answer; try again")??;
        let mut sockets = sockets.into_iter();
        let (Some((has_master, name)), Some(socket), Some(first)) =
            (text.split_first(), sockets.next(), sockets.next())
        else {
            bail!("the process there sent no sockets; try again, or choose another path");
        };
        ensure!(
            name == master.as_str().as_bytes(),
            "it belongs to the proxy of another master; choose another path"
        );
        let first = TcpListener::from(first);
        let predecessor = Predecessor {
            stream,
            address: first.local_addr()?,
            has_master: *has_master != 0,
        };
        inherited.extend(sockets.map(TcpListener::from).chain([first]));
        Ok(Self {
            socket: UnixListener::from_std(socket.into())?,
            master: master.clone(),
            predecessor: Some(predecessor),
        })
    }

    /// Waits until this proxy can serve as well as its predecessor.
    pub(super) async fn catch_up(
        &self,
        listeners: &Listeners,
        mut sessions: watch::Receiver<Offer>,
    ) -> Result<()> {
        let Some(Predecessor {
            address, has_master, ..
        }) = self.predecessor
        else {
            return Ok(());
        };
        ensure!(
            listeners.master.local_addr()? == address,
            "the proxy at --handover listens on {address}; use that address, stop that proxy, or choose another path"
        );
        let _ = timeout(TASK, sessions.wait_for(|offer| offer.is_ok() || !has_master)).await;
        match &*sessions.borrow() {
            Err(why) if has_master => {
                bail!("the running proxy continues, because this one has no master: {why}")
            }
            _ => Ok(()),
        }
    }

    /// Tells the predecessor to stop, and returns when a successor has done the same.
    pub(super) async fn run(self, listeners: &Listeners, sessions: &watch::Receiver<Offer>) {
        let Self {
            socket,
            master,
            predecessor,
        } = self;
        if let Some(mut predecessor) = predecessor {
            // It may have stopped already.
            let _ = predecessor.stream.write_u8(1).await;
        }
        let offer = async || -> io::Result<u8> {
            let (mut successor, _) = socket.accept().await?;
            if !is_same_user(&successor) {
                return Err(ErrorKind::PermissionDenied.into());
            }
            let text = [&[u8::from(sessions.borrow().is_ok())], master.as_str().as_bytes()].concat();
            descriptors::send(
                &successor,
                &text,
                &[vec![socket.as_fd()], listeners.descriptors()].concat(),
            )?;
            timeout(REQUEST, successor.read_u8()).await?
        };
        while let Err(error) = offer().await {
            tracing::warn!("A new proxy has not taken over ({error}), so this one continues");
            sleep(RETRY).await;
        }
        tracing::info!("A new proxy has taken over");
    }
}

fn is_same_user(stream: &UnixStream) -> bool {
    stream
        .peer_cred()
        .is_ok_and(|peer| peer.uid() == rustix::process::geteuid().as_raw())
}
