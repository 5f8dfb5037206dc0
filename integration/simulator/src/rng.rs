//! The simulator's only source of randomness. It uses SplitMix64, so a seed gives the same sequence on every machine and build.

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

    /// A number in `low..high`, or `low` if that range is empty.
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

    /// True with a probability of `of_ten_thousand` in 10,000.
    pub fn chance(&mut self, of_ten_thousand: u32) -> bool {
        self.next() % 10_000 < u64::from(of_ten_thousand)
    }

    /// One element of a slice that is not empty.
    pub fn pick<T: Clone>(&mut self, from: &[T]) -> T {
        let at = self.index(from.len());
        from[at].clone()
    }

    /// A new generator that is unaffected by later draws from this one.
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
