//! The only source of chance: SplitMix64, so that a seed means the same on every machine and in every build.

/// Random numbers that depend only on a seed.
#[derive(Debug, Clone)]
pub struct Rng(u64);

impl Rng {
    /// Starts the sequence of a seed.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        let mut rng = Self(seed.wrapping_mul(0xD134_2543_DE82_EF95) ^ 0x0123_4567);
        rng.next();
        rng
    }

    pub(crate) fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        z ^ (z >> 31)
    }

    /// From `low` to below `high`; `low` if there is nothing between.
    pub fn range(&mut self, low: u64, high: u64) -> u64 {
        if high <= low {
            low
        } else {
            low + self.next() % (high - low)
        }
    }

    pub(crate) fn index(&mut self, below: usize) -> usize {
        usize::try_from(self.range(0, below as u64)).unwrap_or(0)
    }

    /// True in so many of ten thousand cases.
    pub fn chance(&mut self, of_ten_thousand: u32) -> bool {
        self.next() % 10_000 < u64::from(of_ten_thousand)
    }

    /// One element of a slice that is not empty.
    pub fn pick<T: Clone>(&mut self, from: &[T]) -> T {
        let at = self.index(from.len());
        from[at].clone()
    }

    /// Another source, which does not depend on how often this one is asked later.
    pub(crate) fn fork(&mut self) -> Self {
        Self(self.next())
    }

    pub(crate) fn bytes<const N: usize>(&mut self) -> [u8; N] {
        let mut bytes = [0; N];
        for chunk in bytes.chunks_mut(8) {
            let more = self.next().to_le_bytes();
            chunk.copy_from_slice(&more[..chunk.len()]);
        }
        bytes
    }
}
