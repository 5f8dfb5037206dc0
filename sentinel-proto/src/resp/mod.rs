//! Implements RESP2 and RESP3: the value type, the encoder, the proxy's boundary scanners, and two incremental decoders.
//!
//! - [`RequestDecoder`]: what a client sends to a server (arrays of bulk strings, inline commands);
//! - [`FrameDecoder`]: any reply from a server.
//!
//! Both decoders keep their position between calls, so each byte is scanned once however the input is split. They check
//! *declared* lengths against [`Limits`] before allocating, and store only the bytes that have arrived.

mod decode;
mod encode;
mod frame;
mod limits;
mod number;
mod request;
mod scan;
mod words;

pub use decode::FrameDecoder;
pub use encode::{Fields, Protocol, encode, encode_command};
pub use frame::Frame;
pub use limits::{Limits, ProtocolError};
pub use number::parse_integer;
pub use request::RequestDecoder;
pub use scan::{Malformed, ReplyScanner, RequestScanner, Scanned};
pub use words::split_words;

#[cfg(test)]
mod tests;
