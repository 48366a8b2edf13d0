//! A buffer for request and response bodies, which may contain plaintext.

use bytes::Bytes;
use std::io;
use zeroize::Zeroize;

/// Bytes that are zeroized when the buffer is dropped or moves to a larger allocation.
#[derive(Default)]
pub struct SecretBuffer(Vec<u8>);

impl SecretBuffer {
    /// Creates an empty buffer with space for `bytes`.
    pub fn with_capacity(bytes: usize) -> Self {
        Self(Vec::with_capacity(bytes))
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    #[inline]
    /// Appends `bytes`. If the buffer grows, its old memory is zeroized.
    pub fn append(&mut self, bytes: &[u8]) {
        self.reserve(bytes.len());
        self.0.extend_from_slice(bytes);
    }

    /// Appends `length` zeros and returns them for the caller to overwrite.
    pub fn append_zeros(&mut self, length: usize) -> &mut [u8] {
        self.reserve(length);
        let start = self.len();
        self.0.resize(start + length, 0);
        &mut self.0[start..]
    }

    #[inline]
    fn reserve(&mut self, additional: usize) {
        if additional > self.0.capacity() - self.len() {
            self.grow(additional);
        }
    }

    /// `Vec`'s own growth would free the old allocation without zeroizing it.
    #[cold]
    fn grow(&mut self, additional: usize) {
        let mut larger = Self::with_capacity(2 * self.len() + additional);
        larger.0.extend_from_slice(&self.0);
        *self = larger;
    }
}

impl Drop for SecretBuffer {
    fn drop(&mut self) {
        // The buffer never shrinks, so its spare capacity has never been written.
        self.0.as_mut_slice().zeroize();
    }
}

impl AsRef<[u8]> for SecretBuffer {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl From<Vec<u8>> for SecretBuffer {
    fn from(bytes: Vec<u8>) -> Self {
        Self(bytes)
    }
}

impl From<String> for SecretBuffer {
    fn from(text: String) -> Self {
        Self(text.into_bytes())
    }
}

impl From<SecretBuffer> for Bytes {
    fn from(buffer: SecretBuffer) -> Self {
        Self::from_owner(buffer)
    }
}

impl io::Write for SecretBuffer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.append(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn contents_survive_growth() {
        let mut buffer = SecretBuffer::with_capacity(2);
        buffer.append(b"ab");
        buffer.append(b"c");
        buffer.append_zeros(9)[..2].copy_from_slice(b"de");
        assert_eq!(Bytes::from(buffer), b"abcde\0\0\0\0\0\0\0".as_slice());
    }
}
