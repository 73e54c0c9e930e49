//! Random numbers with the distributions of real logs.

/// A small and fast generator of random numbers: xorshift64* (Vigna 2016). Not for cryptography.
#[derive(Clone, Debug)]
pub(crate) struct Random(u64);

impl Random {
    pub(crate) fn new(seed: u64) -> Self {
        // The state must not be 0. The factor is 2^64 divided by the golden ratio; it separates neighbouring seeds.
        Self(seed.wrapping_add(1).wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1)
    }

    /// Returns 64 random bits.
    pub(crate) fn draw(&mut self) -> u64 {
        self.0 ^= self.0 >> 12;
        self.0 ^= self.0 << 25;
        self.0 ^= self.0 >> 27;
        self.0.wrapping_mul(0x2545_f491_4f6c_dd1d)
    }

    /// Returns a number below `bound`. All are equally likely.
    pub(crate) fn below(&mut self, bound: u64) -> u64 {
        ((u128::from(self.draw()) * u128::from(bound)) >> 64) as u64
    }

    /// Returns true once in `n` calls on average.
    pub(crate) fn one_in(&mut self, n: u64) -> bool {
        self.below(n) == 0
    }

    /// Returns a number below `bound`. Roughly, number k is k times rarer than number 1, as in Zipf's law: draws a power
    /// of two, and then a number up to the next one.
    pub(crate) fn rank(&mut self, bound: u64) -> u64 {
        loop {
            let octave = self.below(u64::from(u64::BITS - bound.leading_zeros()));
            let rank = (1 << octave) - 1 + self.below(1 << octave);
            if rank < bound {
                return rank;
            }
        }
    }

    /// Returns one of `items`. The first ones are the most frequent.
    pub(crate) fn pick<T: Copy>(&mut self, items: &[T]) -> T {
        items[self.rank(items.len() as u64) as usize]
    }

    /// Returns a duration or size with a long tail. Half of all results are near `typical`, and about one in n² is
    /// more than n times as large.
    pub(crate) fn long_tailed(&mut self, typical: u64) -> u64 {
        let doublings = self.draw().trailing_zeros() / 2;
        (typical / 2 + self.below(typical)) << doublings.min(DOUBLINGS_MAX)
    }
}

const DOUBLINGS_MAX: u32 = 12;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn low_ranks_are_frequent_and_high_ones_possible() {
        let (mut random, mut counts) = (Random::new(1), [0_u32; 100]);
        for _ in 0..100_000 {
            counts[random.rank(100) as usize] += 1;
        }
        assert!(counts[0] > 10_000 && counts[0] > 20 * counts[50], "{counts:?}");
        assert!(counts.iter().all(|count| *count > 50), "{counts:?}");
    }

    #[test]
    fn long_tails_are_long_and_thin() {
        let mut random = Random::new(1);
        let mut drawn: Vec<u64> = (0..100_000).map(|_| random.long_tailed(1_000)).collect();
        drawn.sort_unstable();
        let [median, p99, max] = [50_000, 99_000, 99_999].map(|at| drawn[at]);
        assert!((500..2_000).contains(&median), "{median}");
        assert!((4 * median..20 * median).contains(&p99) && max > 50 * median, "{median} {p99} {max}");
    }
}
