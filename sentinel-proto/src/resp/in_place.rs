//! Reading an answer of which it is known what it should be, without a copy and without building a frame.

/// What is not read yet. Each method is `None` if that begins otherwise, or is incomplete; it is of no use afterwards.
#[derive(Debug, Clone, Copy)]
pub struct Rest<'a>(pub &'a [u8]);

impl<'a> Rest<'a> {
    /// Exactly these bytes.
    pub fn skip(&mut self, expected: &[u8]) -> Option<()> {
        self.0 = self.0.strip_prefix(expected)?;
        Some(())
    }

    /// A line of this kind with a number that is not negative.
    pub fn number(&mut self, kind: u8) -> Option<u64> {
        self.skip(&[kind])?;
        let digits = self.take(self.0.iter().position(|byte| *byte == b'\r')?)?;
        decimal(digits)
    }

    /// A bulk string.
    pub fn bulk(&mut self) -> Option<&'a [u8]> {
        let length = usize::try_from(self.number(b'$')?).ok()?;
        self.take(length)
    }

    /// A text as RESP2 or RESP3 has it.
    pub fn text(&mut self) -> Option<&'a [u8]> {
        if !self.0.starts_with(b"=") {
            return self.bulk();
        }
        let length = usize::try_from(self.number(b'=')?).ok()?;
        self.take(length)?.strip_prefix(b"txt:")
    }

    /// So many bytes, and the end of their line.
    fn take(&mut self, length: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(length)?;
        self.0 = rest.strip_prefix(b"\r\n")?;
        Some(taken)
    }
}

/// No more digits than fit the signed numbers of the protocol.
pub(crate) fn decimal(digits: &[u8]) -> Option<u64> {
    let add = |sum: u64, digit: &u8| {
        let digit = char::from(*digit).to_digit(10)?;
        sum.checked_mul(10)?.checked_add(digit.into())
    };
    (1..=18)
        .contains(&digits.len())
        .then(|| digits.iter().try_fold(0, add))?
}
