//! Finds where requests and replies end, so that the proxy need not decode them. Bulk bodies are skipped by their length.
//!
//! The input may be split at any byte. The scanners are stricter than Redis, so that they never disagree with it on a boundary.

use super::split_words;

/// No command that the proxy has to recognise has a longer name.
const NAME_BYTES: usize = 32;
/// Redis's own limit.
const INLINE_BYTES: usize = 64 * 1024;
/// Redis rejects a request with more words from a client that has not logged in. Its other limits are higher.
const ALWAYS_ACCEPTED_WORDS: u64 = 10;
/// The overhead charged for each kept argument.
const WORD_BYTES: usize = 32;

/// The stream is invalid, so no further boundaries can be found.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Malformed;

/// The number on a header line, in canonical form.
#[derive(Debug, Default)]
struct Number {
    /// `None` until the first digit.
    magnitude: Option<i64>,
    is_negative: bool,
    /// The line's carriage return has been read.
    has_return: bool,
}

impl Number {
    /// Takes bytes up to the end of the line.
    fn read(&mut self, input: &mut &[u8]) -> Result<Option<i64>, Malformed> {
        while let Some((&byte, rest)) = input.split_first() {
            *input = rest;
            match (byte, self.magnitude, self.has_return) {
                // `-0` and leading zeros are not canonical.
                (b'0', None, _) if self.is_negative => return Err(Malformed),
                (b'0'..=b'9', None | Some(1..), false) => {
                    let tens = self.magnitude.unwrap_or(0).checked_mul(10);
                    let sum = tens.and_then(|tens| tens.checked_add(i64::from(byte & 0x0f)));
                    self.magnitude = Some(sum.ok_or(Malformed)?);
                }
                (b'-', None, _) if !self.is_negative => self.is_negative = true,
                (b'\r', Some(_), false) => self.has_return = true,
                (b'\n', Some(magnitude), true) => {
                    let is_negative = std::mem::take(self).is_negative;
                    return Ok(Some(if is_negative {
                        magnitude.saturating_neg()
                    } else {
                        magnitude
                    }));
                }
                _ => return Err(Malformed),
            }
        }
        Ok(None)
    }
}

fn take<'a>(input: &mut &'a [u8], limit: usize) -> &'a [u8] {
    let (taken, rest) = input.split_at(limit.min(input.len()));
    *input = rest;
    taken
}

/// The length of a bulk body with its line ending.
fn with_ending(length: i64) -> Result<usize, Malformed> {
    let length = usize::try_from(length).map_err(|_| Malformed)?;
    length.checked_add(2).ok_or(Malformed)
}

/// Finds the ends of a server's replies.
#[derive(Debug, Default)]
pub struct ReplyScanner {
    at: ReplyPart,
    number: Number,
    /// Values that the current reply still needs, at any depth.
    values_left: u64,
}

#[derive(Debug, Default, Clone, Copy)]
enum ReplyPart {
    #[default]
    Type,
    /// Inside a line. The flag is set if the previous byte was a carriage return.
    Line(bool),
    /// Inside the length or count that follows this type byte.
    Header(u8),
    /// Inside a bulk body, with this many bytes left, including its line ending.
    Body(usize),
}

impl ReplyScanner {
    /// Whether the next byte begins a reply or a push.
    #[must_use]
    pub fn is_between_replies(&self) -> bool {
        self.values_left == 0
    }

    /// Takes bytes up to the end of the current reply. Returns whether it has ended.
    ///
    /// # Errors
    /// The stream is not RESP, or has a value of unknown length.
    pub fn scan(&mut self, input: &mut &[u8]) -> Result<bool, Malformed> {
        while let Some(&first) = input.first() {
            self.values_left = self.values_left.max(1);
            let has_ended = match self.at {
                ReplyPart::Type => {
                    take(input, 1);
                    self.at = match first {
                        b'+' | b'-' | b':' | b'_' | b',' | b'#' | b'(' => ReplyPart::Line(false),
                        b'$' | b'!' | b'=' | b'*' | b'~' | b'>' | b'%' | b'|' => ReplyPart::Header(first),
                        _ => return Err(Malformed),
                    };
                    false
                }
                // A script's error can contain a bare line feed.
                ReplyPart::Line(mut is_after_return) => {
                    let end = input.iter().position(|byte| {
                        std::mem::replace(&mut is_after_return, *byte == b'\r') && *byte == b'\n'
                    });
                    take(input, end.map_or(usize::MAX, |end| end.saturating_add(1)));
                    self.at = ReplyPart::Line(is_after_return);
                    end.is_some()
                }
                ReplyPart::Header(kind) => match self.number.read(input)? {
                    Some(number) => self.open(kind, number)?,
                    None => false,
                },
                ReplyPart::Body(left) => {
                    let left = left.saturating_sub(take(input, left).len());
                    self.at = ReplyPart::Body(left);
                    left == 0
                }
            };
            if has_ended {
                (self.at, self.values_left) = (ReplyPart::Type, self.values_left.saturating_sub(1));
                if self.values_left == 0 {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// Returns whether the value ends with its header. The elements of an aggregate are values of their own.
    fn open(&mut self, kind: u8, number: i64) -> Result<bool, Malformed> {
        // A null bulk string or array of RESP2.
        if number == -1 {
            return Ok(true);
        }
        let count = u64::try_from(number).map_err(|_| Malformed)?;
        let more = match kind {
            b'$' | b'!' | b'=' => {
                self.at = ReplyPart::Body(with_ending(number)?);
                return Ok(false);
            }
            b'%' => count.saturating_mul(2),
            // Attributes precede the value that they describe.
            b'|' => count.saturating_mul(2).saturating_add(1),
            _ => count,
        };
        self.values_left = self.values_left.checked_add(more).ok_or(Malformed)?;
        Ok(true)
    }
}

/// Where [`RequestScanner::scan`] has stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scanned {
    /// At the end of the input.
    More,
    /// After a request without words, which gets no reply.
    Empty,
    /// The command's name is known. At most one inline command, or a hundred bytes, precede this.
    Named,
    /// At the end of the request.
    Complete,
}

/// Finds the command names and ends of a client's requests.
#[derive(Debug, Default)]
pub struct RequestScanner {
    at: RequestPart,
    number: Number,
    /// Words that have not ended yet.
    words_left: u64,
    /// `Scanned::Named` has been returned for the current request.
    is_named: bool,
    name: [u8; NAME_BYTES],
    name_length: usize,
    /// The arguments kept so far; `None` if none were requested, or they exceeded the byte limit.
    kept: Option<Vec<Vec<u8>>>,
    /// How many arguments to keep, and how many more bytes.
    keep_limits: (usize, usize),
}

#[derive(Debug, Default)]
enum RequestPart {
    #[default]
    Start,
    /// Inside an inline command, with its line so far.
    Inline(Vec<u8>),
    /// After an inline command's line. Its arguments wait here until the caller has decided whether to keep them.
    InlineArguments(Vec<Vec<u8>>),
    Count,
    Dollar,
    Length,
    /// The bytes left of a word, with its line ending, and where they go.
    Word(usize, Target),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Target {
    Name,
    Kept,
    Skipped,
}

impl RequestScanner {
    /// Whether a server might reject the current request for its header alone, before the command's name arrives.
    #[must_use]
    pub fn may_be_rejected(&self) -> bool {
        self.words_left > ALWAYS_ACCEPTED_WORDS
    }

    /// The command's name in upper case; empty if it is longer than any that matters.
    #[must_use]
    pub fn name(&self) -> &[u8] {
        self.name.get(..self.name_length).unwrap_or_default()
    }

    /// After [`Scanned::Named`]: keeps up to this many arguments, if they fit into this many bytes.
    pub fn keep(&mut self, arguments: usize, bytes: usize) {
        (self.kept, self.keep_limits) = (Some(Vec::new()), (arguments, bytes));
    }

    /// Whether the arguments to keep have fitted so far.
    #[must_use]
    pub fn is_keeping(&self) -> bool {
        self.kept.is_some()
    }

    /// After [`Scanned::Named`]: whether the bytes that were taken include the arguments.
    #[must_use]
    pub fn is_inline(&self) -> bool {
        matches!(self.at, RequestPart::InlineArguments(_))
    }

    /// After [`Scanned::Complete`]: the arguments that were to be kept, unless they did not fit.
    pub fn take_arguments(&mut self) -> Option<Vec<Vec<u8>>> {
        self.kept.take()
    }

    /// Takes bytes up to the next point of interest. Call it again after `Named`, even without input.
    ///
    /// # Errors
    /// The stream is not RESP, or has an inline command with quotes or control characters.
    pub fn scan(&mut self, input: &mut &[u8]) -> Result<Scanned, Malformed> {
        loop {
            if self.is_named && self.words_left == 0 {
                if let RequestPart::InlineArguments(words) = std::mem::take(&mut self.at) {
                    words.iter().for_each(|word| self.keep_whole(word));
                }
                self.is_named = false;
                return Ok(Scanned::Complete);
            }
            let Some(&first) = input.first() else {
                return Ok(Scanned::More);
            };
            let stop = match self.at {
                RequestPart::Start => {
                    (self.name_length, self.kept) = (0, None);
                    self.at = match take(input, usize::from(first == b'*')) {
                        [] => RequestPart::Inline(Vec::new()),
                        _ => RequestPart::Count,
                    };
                    None
                }
                RequestPart::Inline(_) | RequestPart::InlineArguments(_) => self.inline(input)?,
                RequestPart::Count => self.number.read(input)?.and_then(|count| self.begin(count)),
                RequestPart::Dollar if take(input, 1) == b"$" => {
                    self.at = RequestPart::Length;
                    None
                }
                RequestPart::Dollar => return Err(Malformed),
                RequestPart::Length => match self.number.read(input)? {
                    Some(length) => self.begin_word(with_ending(length)?),
                    None => None,
                },
                RequestPart::Word(left, target) => self.word(input, left, target),
            };
            if let Some(stop) = stop {
                self.is_named = stop == Scanned::Named;
                return Ok(stop);
            }
        }
    }

    fn begin(&mut self, count: i64) -> Option<Scanned> {
        self.words_left = u64::try_from(count).unwrap_or(0);
        self.at = match self.words_left {
            0 => RequestPart::Start,
            _ => RequestPart::Dollar,
        };
        (self.words_left == 0).then_some(Scanned::Empty)
    }

    fn begin_word(&mut self, bytes: usize) -> Option<Scanned> {
        let length = bytes.saturating_sub(2);
        let target = if !self.is_named && length <= NAME_BYTES {
            Target::Name
        } else if self.is_named && self.make_room(length) {
            Target::Kept
        } else {
            Target::Skipped
        };
        self.at = RequestPart::Word(bytes, target);
        // A name that is too long to matter is reported as empty at once, without waiting for its end.
        (!self.is_named && target == Target::Skipped).then_some(Scanned::Named)
    }

    fn word(&mut self, input: &mut &[u8], left: usize, target: Target) -> Option<Scanned> {
        let mut piece = take(input, left);
        let rest = left.saturating_sub(piece.len());
        let text = take(&mut piece, left.saturating_sub(2));
        match target {
            Target::Name => self.extend_name(text),
            Target::Kept => self.extend_kept(text),
            Target::Skipped => {}
        }
        if rest > 0 {
            self.at = RequestPart::Word(rest, target);
            return None;
        }
        (self.at, self.words_left) = (RequestPart::Dollar, self.words_left.saturating_sub(1));
        (target == Target::Name).then_some(Scanned::Named)
    }

    fn inline(&mut self, input: &mut &[u8]) -> Result<Option<Scanned>, Malformed> {
        let RequestPart::Inline(line) = &mut self.at else {
            return Err(Malformed);
        };
        let end = input.iter().position(|byte| *byte == b'\n');
        let piece = take(input, end.map_or(usize::MAX, |end| end.saturating_add(1)));
        let is_unusual = |byte: &u8| b"\"'".contains(byte) || *byte < b' ' && !b"\t\r\n".contains(byte);
        if line.len().saturating_add(piece.len()) > INLINE_BYTES || piece.iter().any(is_unusual) {
            return Err(Malformed);
        }
        line.extend_from_slice(piece);
        if end.is_none() {
            return Ok(None);
        }
        let mut words = split_words(line).ok_or(Malformed)?.into_iter();
        let Some(name) = words.next() else {
            self.at = RequestPart::Start;
            return Ok(Some(Scanned::Empty));
        };
        if name.len() <= NAME_BYTES {
            self.extend_name(&name);
        }
        (self.at, self.words_left) = (RequestPart::InlineArguments(words.collect()), 0);
        Ok(Some(Scanned::Named))
    }

    fn extend_name(&mut self, text: &[u8]) {
        for (slot, byte) in self.name.iter_mut().skip(self.name_length).zip(text) {
            *slot = byte.to_ascii_uppercase();
        }
        self.name_length = self.name_length.saturating_add(text.len());
    }

    /// Begins another kept argument, if it is wanted and fits.
    fn make_room(&mut self, length: usize) -> bool {
        let Some(kept) = self.kept.as_mut().filter(|kept| kept.len() < self.keep_limits.0) else {
            return false;
        };
        match self.keep_limits.1.checked_sub(length.saturating_add(WORD_BYTES)) {
            Some(left) => {
                self.keep_limits.1 = left;
                kept.push(Vec::new());
            }
            None => self.kept = None,
        }
        self.kept.is_some()
    }

    fn extend_kept(&mut self, text: &[u8]) {
        if let Some(word) = self.kept.as_mut().and_then(|kept| kept.last_mut()) {
            word.extend_from_slice(text);
        }
    }

    fn keep_whole(&mut self, word: &[u8]) {
        if self.make_room(word.len()) {
            self.extend_kept(word);
        }
    }
}
