//! Defines the decoders' size limits and protocol errors. The errors use Redis's messages.

/// Upper bounds that a decoder enforces before it allocates anything.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// Elements of one array (a request's words).
    pub max_args: usize,
    /// Bytes of one bulk string (`proto-max-bulk-len`).
    pub max_bulk_bytes: usize,
    /// Bytes of one inline command or one header line. Redis: 64 KiB.
    pub max_inline_bytes: usize,
    /// Nesting of arrays, maps, sets and pushes in a reply. A request is never nested.
    pub max_depth: usize,
    /// Bytes of one whole request or reply, counting [`Limits::ELEMENT_BYTES`] for each element
    /// (`client-query-buffer-limit`).
    pub max_total: usize,
}

impl Limits {
    /// What an element costs beyond its text: counted so that a million empty strings are not free.
    pub const ELEMENT_BYTES: usize = 64;
    /// Words of a request before the client has authenticated (Redis: `unauthenticated multibulk length`).
    pub const UNAUTHENTICATED_ARGS: usize = 10;
    /// Bytes of a word before the client has authenticated (Redis: `unauthenticated bulk length`).
    pub const UNAUTHENTICATED_BULK_BYTES: usize = 16_384;

    /// The limits for client requests. They are generous: a sentinel's longest legitimate request is a few kilobytes.
    pub const CLIENT: Self = Self {
        max_args: 64 * 1024,
        max_bulk_bytes: 16 * 1024 * 1024,
        max_inline_bytes: 64 * 1024,
        max_depth: 8,
        max_total: 32 * 1024 * 1024,
    };

    /// The limits for server replies, which must fit CLIENT LIST, or the INFO of a master with thousands of replicas.
    pub const REPLY: Self = Self {
        max_args: 1024 * 1024,
        max_bulk_bytes: 64 * 1024 * 1024,
        max_inline_bytes: 64 * 1024,
        max_depth: 32,
        max_total: 128 * 1024 * 1024,
    };
}

/// The input is not RESP, or exceeds a limit. `Display` gives Redis's message without the leading `ERR `.
/// The connection is closed after the message is sent.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProtocolError {
    /// An array header that is not a number, or above [`Limits::max_args`].
    #[error("Protocol error: invalid multibulk length")]
    MultibulkLength,
    /// More than ten words before AUTH.
    #[error("Protocol error: unauthenticated multibulk length")]
    UnauthenticatedMultibulk,
    /// A word of a request that does not start with `$`.
    #[error("Protocol error: expected '$', got '{}'", shown(*.0))]
    ExpectedBulk(u8),
    /// A bulk header that is not a number, negative, or above [`Limits::max_bulk_bytes`].
    #[error("Protocol error: invalid bulk length")]
    BulkLength,
    /// A word above 16 KiB before AUTH.
    #[error("Protocol error: unauthenticated bulk length")]
    UnauthenticatedBulk,
    /// An inline command without an end within [`Limits::max_inline_bytes`].
    #[error("Protocol error: too big inline request")]
    InlineTooBig,
    /// An array header without an end within [`Limits::max_inline_bytes`].
    #[error("Protocol error: too big mbulk count string")]
    MultibulkHeaderTooBig,
    /// A bulk header without an end within [`Limits::max_inline_bytes`].
    #[error("Protocol error: too big bulk count string")]
    BulkHeaderTooBig,
    /// An inline command with an open quote.
    #[error("Protocol error: unbalanced quotes in request")]
    UnbalancedQuotes,
    /// A whole request or reply above [`Limits::max_total`].
    #[error("Protocol error: the request exceeds client-query-buffer-limit")]
    TotalTooBig,
    /// A reply nested deeper than [`Limits::max_depth`].
    #[error("Protocol error: nested too deeply")]
    TooDeep,
    /// A reply with an unknown type byte or invalid content.
    #[error("Protocol error: malformed reply of type '{}'", .0.escape_ascii())]
    MalformedReply(u8),
}

/// Formats a byte for an error message. CR and LF become a space, and other unprintable bytes are escaped.
fn shown(byte: u8) -> String {
    match byte {
        b'\r' | b'\n' => " ".to_owned(),
        b' '..=b'~' => char::from(byte).to_string(),
        _ => byte.escape_ascii().to_string(),
    }
}
