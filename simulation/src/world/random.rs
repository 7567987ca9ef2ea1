//! Seeded random numbers. Each purpose has its own named stream, so an extra draw in one does not
//! affect the others.
//!
//! The generator is implemented here, so that upgrading a dependency cannot change the meaning of a
//! seed.
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The source of all streams of one run. It can change their further numbers in the middle of the
/// run, wherever the streams are kept.
#[derive(Clone, Debug)]
pub(super) struct StreamSource {
    pub(super) seed: u64,
    /// The argument of the last `reseed`, or 0.
    new_seed: Arc<AtomicU64>,
}

impl StreamSource {
    pub(super) fn new(seed: u64) -> Self {
        Self { seed, new_seed: Arc::default() }
    }

    /// Returns the stream of this name.
    pub(super) fn stream(&self, name: &str) -> RandomStream {
        RandomStream { new_seed: Some(self.new_seed.clone()), ..RandomStream::new(self.seed, name) }
    }

    /// Makes the further numbers of all streams depend on `seed` too.
    pub(super) fn reseed(&self, seed: u64) {
        self.new_seed.store(seed, Ordering::Relaxed);
    }
}

/// xoshiro256** (Blackman and Vigna, "Scrambled linear pseudorandom number generators"), seeded by
/// BLAKE3 of (seed, name).
#[derive(Clone, Debug)]
pub struct RandomStream {
    state: [u64; 4],
    /// Where the stream's source announces a new seed.
    new_seed: Option<Arc<AtomicU64>>,
    /// The last such seed that went into `state`, or 0.
    applied_seed: u64,
}

impl RandomStream {
    /// Returns the stream of this name under this seed.
    #[must_use]
    pub fn new(seed: u64, name: &str) -> Self {
        let mut hasher = blake3::Hasher::new();
        hasher.update(&seed.to_le_bytes());
        hasher.update(name.as_bytes());
        let mut state = [0; 4];
        for (word, bytes) in state.iter_mut().zip(hasher.finalize().as_bytes().as_chunks().0) {
            *word = u64::from_le_bytes(*bytes);
        }
        Self { state, new_seed: None, applied_seed: 0 }
    }

    /// Returns the next 64 random bits.
    pub fn bits(&mut self) -> u64 {
        let new_seed = self.new_seed.as_ref().map_or(0, |seed| seed.load(Ordering::Relaxed));
        if new_seed != self.applied_seed {
            self.applied_seed = new_seed;
            self.state = Self::new(new_seed ^ self.state[0], "reseeded").state;
        }

        let s = &mut self.state;
        let result = s[1].wrapping_mul(5).rotate_left(7).wrapping_mul(9);
        let t = s[1] << 17;
        s[2] ^= s[0];
        s[3] ^= s[1];
        s[1] ^= s[2];
        s[0] ^= s[3];
        s[2] ^= t;
        s[3] = s[3].rotate_left(45);
        result
    }

    /// Returns a number below `end`; 0 if `end` is 0.
    pub fn below(&mut self, end: u64) -> u64 {
        u64::try_from((u128::from(self.bits()) * u128::from(end)) >> 64)
            .expect("the product's upper half fits")
    }

    /// Returns a number in `low ..= high`.
    pub fn between(&mut self, low: u64, high: u64) -> u64 {
        low + self.below(high.saturating_sub(low).saturating_add(1))
    }

    /// Returns true with a probability of `thousandths` in a thousand.
    pub fn chance(&mut self, thousandths: u64) -> bool {
        self.below(1_000) < thousandths
    }

    /// Returns one of `choices`, which must not be empty.
    pub fn pick<'a, T>(&mut self, choices: &'a [T]) -> &'a T {
        assert!(!choices.is_empty(), "the list of choices is not empty");
        &choices[usize::try_from(self.below(choices.len() as u64)).expect("an index fits")]
    }

    /// Returns a waiting time around `mean`, with a long tail: most are below it, one in fifty is
    /// up to eight times as long.
    pub fn around(&mut self, mean: u64) -> u64 {
        let usual = self.between(mean / 4, mean + mean / 4);
        if self.chance(20) { usual * self.between(2, 8) } else { usual }
    }
}

#[cfg(test)]
mod tests {
    use super::RandomStream;

    #[test]
    fn the_numbers_of_a_stream_never_change() {
        let mut stream = RandomStream::new(1, "disk");
        let first: Vec<u64> = (0..3).map(|_| stream.bits()).collect();
        assert_eq!(first, FIXED, "an old seed has changed its meaning");
        assert_ne!(RandomStream::new(1, "link").bits(), first[0]);
        assert_ne!(RandomStream::new(2, "disk").bits(), first[0]);
    }

    const FIXED: [u64; 3] = [3816465248118655392, 15949969949805415188, 6845647491449089568];

    #[test]
    fn draws_stay_in_range() {
        let mut stream = RandomStream::new(9, "range");
        for _ in 0..10_000 {
            assert!((5..=7).contains(&stream.between(5, 7)));
            assert!(stream.below(3) < 3);
        }
        assert_eq!((stream.below(0), stream.below(1), stream.between(4, 4)), (0, 0, 4));
        let hits = (0..10_000).filter(|_| stream.chance(250)).count();
        assert!((2_200..2_800).contains(&hits), "{hits}");
    }
}
