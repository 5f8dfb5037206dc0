//! Compares secrets in constant time.

/// The running time depends only on the lengths.
pub(in crate::config) fn constant_time_eq(expected: &[u8], given: &[u8]) -> bool {
    subtle::ConstantTimeEq::ct_eq(expected, given).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_compared_whole() {
        assert!(constant_time_eq(b"p", b"p") && constant_time_eq(b"", b""));
        for wrong in [&b""[..], b"q", b"pp", b"p\0"] {
            assert!(!constant_time_eq(b"p", wrong));
        }
    }
}
