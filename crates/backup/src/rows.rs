//! The encoding of rows inside a frame: each row's length as a u32be, followed by its bytes.

/// Appends a row. Its length fits in a u32, because frames are far smaller than 4 GiB.
pub fn append_row(frame: &mut Vec<u8>, row: &[u8]) {
    let length = u32::try_from(row.len()).unwrap_or(u32::MAX);
    frame.extend_from_slice(&length.to_be_bytes());
    frame.extend_from_slice(row);
}

/// Iterates over the rows of a frame. A truncated row yields `None` and ends the iteration.
pub fn rows(frame: &[u8]) -> impl Iterator<Item = Option<&[u8]>> {
    let mut rest = Some(frame);
    std::iter::from_fn(move || {
        let bytes = rest.take().filter(|bytes| !bytes.is_empty())?;
        let row = bytes.split_first_chunk::<4>().and_then(|(length, after)| {
            let length = usize::try_from(u32::from_be_bytes(*length)).ok()?;
            after.split_at_checked(length)
        });
        Some(row.map(|(row, after)| {
            rest = Some(after);
            row
        }))
    })
}
