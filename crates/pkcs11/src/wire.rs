//! Reads and writes the protocol's primitive values, which are all big-endian.

use crate::Error;

/// The length that stands for a null pointer.
const NULL: u32 = u32::MAX;

/// The unread part of a message.
#[derive(Clone)]
pub(crate) struct Reader<'a>(pub(crate) &'a [u8]);

impl<'a> Reader<'a> {
    fn array<const N: usize>(&mut self) -> Result<[u8; N], Error> {
        let (array, rest) = self.0.split_first_chunk().ok_or(Error::Malformed)?;
        self.0 = rest;
        Ok(*array)
    }

    pub(crate) fn byte(&mut self) -> Result<u8, Error> {
        self.array().map(u8::from_be_bytes)
    }

    pub(crate) fn u32(&mut self) -> Result<u32, Error> {
        self.array().map(u32::from_be_bytes)
    }

    /// Reads a `CK_ULONG`, which has 64 bits whatever the client's platform.
    pub(crate) fn ulong(&mut self) -> Result<u64, Error> {
        self.array().map(u64::from_be_bytes)
    }

    /// Reads a length and that many bytes.
    pub(crate) fn bytes(&mut self) -> Result<&'a [u8], Error> {
        let length = match self.u32()? {
            NULL => 0,
            length => length as usize,
        };
        let (bytes, rest) = self.0.split_at_checked(length).ok_or(Error::Malformed)?;
        self.0 = rest;
        Ok(bytes)
    }

    /// Reads an array argument. Its first byte says whether the bytes follow, or only their number.
    pub(crate) fn byte_array(&mut self) -> Result<&'a [u8], Error> {
        match self.byte()? {
            0 if self.u32()? == 0 => Ok(&[]),
            0 => Err(Error::Malformed),
            _ => self.bytes(),
        }
    }

    /// Reads the size of the program's buffer for a result. It is zero if the program only asks for the
    /// result's size.
    pub(crate) fn capacity(&mut self) -> Result<usize, Error> {
        // A buffer without room is sent as NULL, to distinguish it from no buffer. Both get the same
        // response.
        self.u32()
            .map(|size| if size == NULL { 0 } else { size as usize })
    }
}

/// A message under construction. Its values are the token's own, and far shorter than 4 GiB.
#[derive(Default)]
pub(crate) struct Writer(pub(crate) Vec<u8>);

impl Writer {
    pub(crate) fn raw(mut self, bytes: &[u8]) -> Self {
        self.0.extend_from_slice(bytes);
        self
    }

    pub(crate) fn byte(self, value: u8) -> Self {
        self.raw(&[value])
    }

    pub(crate) fn u32(self, value: u32) -> Self {
        self.raw(&value.to_be_bytes())
    }

    pub(crate) fn length(self, length: usize) -> Self {
        self.u32(length as u32)
    }

    pub(crate) fn ulongs(self, values: &[u64]) -> Self {
        values
            .iter()
            .fold(self, |writer, value| writer.raw(&value.to_be_bytes()))
    }

    pub(crate) fn bytes(self, bytes: &[u8]) -> Self {
        self.length(bytes.len()).raw(bytes)
    }

    /// Writes a text field of `width` bytes, which PKCS#11 pads with spaces.
    pub(crate) fn text(self, text: &str, width: usize) -> Self {
        let mut field = text.as_bytes().to_vec();
        field.resize(width, b' ');
        self.bytes(&field)
    }

    /// Writes a list, or only its length if the program's buffer has too little `capacity`.
    pub(crate) fn list(self, values: &[u64], capacity: usize) -> Self {
        if capacity < values.len() {
            return self.byte(0).length(values.len());
        }
        self.byte(1).length(values.len()).ulongs(values)
    }
}
