//! Reads from a client without holding a buffer while the client is idle.

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::task::{Poll, ready};

use bytes::BytesMut;
use tokio::io::{AsyncRead as _, ReadBuf};

use crate::clients::pool;
use crate::net::stream::Stream;

/// Appends the next bytes to `input` and returns their number; 0 means that the client is gone.
///
/// Reading without first waiting for readiness lets tokio see that the socket is drained, which saves a system call.
pub(super) async fn read(stream: &mut Stream, input: &mut BytesMut) -> io::Result<usize> {
    poll_fn(|cx| {
        pool::with_scratch(|scratch| {
            let mut buffer = ReadBuf::new(scratch);
            ready!(Pin::new(&mut *stream).poll_read(cx, &mut buffer))?;
            if input.capacity() == 0 {
                *input = pool::take();
            }
            input.extend_from_slice(buffer.filled());
            Poll::Ready(Ok(buffer.filled().len()))
        })
    })
    .await
}
