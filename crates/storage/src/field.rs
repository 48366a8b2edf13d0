//! An unambiguous encoding for lists of byte strings: `field(x) = u32be(length) || x`. See "Bound strings" in
//! docs/reference/formats.md.

/// A byte string made of length-prefixed fields.
#[derive(Default)]
pub(crate) struct Fields(Vec<u8>);

impl Fields {
    /// Starts a list whose first field is `label`.
    pub(crate) fn new(label: &str) -> Self {
        Self(Vec::with_capacity(128)).bytes(label.as_bytes())
    }

    /// Appends a field of bytes. Panics at 4 GiB, which is far above the limit of every input.
    pub(crate) fn bytes(mut self, value: &[u8]) -> Self {
        append(&mut self.0, value);
        self
    }

    /// Appends a field of UTF-8 text.
    pub(crate) fn text(self, value: &str) -> Self {
        self.bytes(value.as_bytes())
    }

    /// Appends a number as u64be.
    pub(crate) fn number(self, value: u64) -> Self {
        self.bytes(&value.to_be_bytes())
    }

    /// Returns the encoded bytes.
    pub(crate) fn finish(self) -> Vec<u8> {
        self.0
    }
}

/// Appends `field(value)` to `out`.
pub(crate) fn append(out: &mut Vec<u8>, value: &[u8]) {
    out.extend_from_slice(&length(value));
    out.extend_from_slice(value);
}

/// Returns the u32be length prefix of `value`.
pub(crate) fn length(value: &[u8]) -> [u8; 4] {
    u32::try_from(value.len())
        .expect("every bound field is limited far below 4 GiB")
        .to_be_bytes()
}

/// Splits off the first field and returns `(field, rest)`, or `None` if the input is truncated.
pub(crate) fn split(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (prefix, rest) = bytes.split_first_chunk::<4>()?;
    let length = usize::try_from(u32::from_be_bytes(*prefix)).ok()?;
    rest.split_at_checked(length)
}
