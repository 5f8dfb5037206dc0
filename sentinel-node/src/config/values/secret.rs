//! Compares secrets in constant time.

/// The running time depends only on the lengths.
pub(in crate::config) fn same(expected: &[u8], given: &[u8]) -> bool {
    subtle::ConstantTimeEq::ct_eq(expected, given).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_compared_whole() {
        assert!(same(b"p", b"p") && same(b"", b""));
        for wrong in [&b""[..], b"q", b"pp", b"p\0"] {
            assert!(!same(b"p", wrong));
        }
    }
}
