//! Draws the random bytes for many messages at once, which saves a system call for each of them.

use crate::{CryptoRng, SecretBytes};
use rand_core::{TryCryptoRng, TryRng};
use std::convert::Infallible;
use zeroize::Zeroize;

const BUFFER_BYTES_MAX: usize = 4 << 10;

/// Passes on the bytes of another generator, each of them once.
///
/// Never keep one beyond the request that it was created for. The copies of a cloned virtual machine would
/// use the same buffered bytes for different requests.
pub struct BufferedRng<R> {
    source: R,
    buffer: SecretBytes,
    /// How many bytes at the start of `buffer` have been passed on.
    used: usize,
}

impl<R: CryptoRng> BufferedRng<R> {
    /// Creates a generator for a caller that needs about `expected_bytes`. It may use any other amount.
    pub fn new(source: R, expected_bytes: usize) -> Self {
        let length = expected_bytes.min(BUFFER_BYTES_MAX);
        Self {
            source,
            buffer: SecretBytes::from_vec(vec![0; length]),
            used: length,
        }
    }

    fn fill(&mut self, destination: &mut [u8]) {
        if destination.len() > self.buffer.len() {
            return self.source.fill_bytes(destination);
        }
        if destination.len() > self.buffer.len() - self.used {
            self.source.fill_bytes(self.buffer.expose_mut());
            self.used = 0;
        }
        let next = &mut self.buffer.expose_mut()[self.used..][..destination.len()];
        destination.copy_from_slice(next);
        next.zeroize();
        self.used += destination.len();
    }
}

impl<R: CryptoRng> TryRng for BufferedRng<R> {
    type Error = Infallible;

    fn try_next_u32(&mut self) -> Result<u32, Infallible> {
        Ok(self.source.next_u32())
    }

    fn try_next_u64(&mut self) -> Result<u64, Infallible> {
        Ok(self.source.next_u64())
    }

    fn try_fill_bytes(&mut self, destination: &mut [u8]) -> Result<(), Infallible> {
        self.fill(destination);
        Ok(())
    }
}

impl<R: CryptoRng> TryCryptoRng for BufferedRng<R> {}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::PreparedBytes;

    /// Draws pieces of these lengths from a source of the bytes 1 to `available`, which must all be fetched.
    fn draw(expected_bytes: usize, available: u8, lengths: &[usize]) -> Vec<Vec<u8>> {
        let mut source = PreparedBytes::new((1..=available).collect());
        let mut rng = BufferedRng::new(&mut source, expected_bytes);
        let pieces = lengths
            .iter()
            .map(|length| SecretBytes::random(*length, &mut rng).into_vec())
            .collect();
        assert!(source.is_used_up());
        pieces
    }

    #[test]
    fn bytes_are_fetched_together_and_passed_on_once() {
        assert_eq!(draw(4, 4, &[1]), [[1]]);
        assert_eq!(draw(4, 8, &[2, 2, 2]), [[1, 2], [3, 4], [5, 6]]);
    }

    #[test]
    fn remainder_that_is_too_short_is_discarded() {
        assert_eq!(draw(4, 8, &[3, 3]), [[1, 2, 3], [5, 6, 7]]);
    }

    #[test]
    fn piece_longer_than_the_buffer_comes_from_the_source() {
        assert_eq!(draw(2, 5, &[1, 3, 1]), [&[1][..], &[3, 4, 5], &[2]]);
        assert_eq!(draw(0, 2, &[0, 2]), [&[][..], &[1, 2]]);
    }
}
