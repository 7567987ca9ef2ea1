//! Enlarges small inputs by repeating a part with incrementing numbers. This exposes superlinear
//! costs while the mutated input stays short. The part is derived from the input, so failures are
//! reproducible.

/// The size of an enlarged input.
pub const BYTES: usize = 64 * 1024;

/// Returns `bytes` with a part repeated. Most inputs return `None`, because a large input costs as
/// much as a hundred small ones.
pub fn grown(bytes: &[u8]) -> Option<Vec<u8>> {
    let mut draw = hash(bytes);
    let mut next = |below: usize| {
        draw = draw.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(0x1405_7b7e_f767_814f);
        usize::try_from(draw >> 33).unwrap_or(0) % below.max(1)
    };
    if bytes.len() < 2 || bytes.len() > 2_048 || next(16) != 0 {
        return None;
    }
    let borders: Vec<usize> = (0..bytes.len())
        .filter(|at| *at == 0 || border(bytes[*at - 1]) || border(bytes[*at]))
        .collect();
    let one = borders[next(borders.len())];
    let other = borders[next(borders.len())];
    let start = one.min(other);
    let end = one.max(other).max(one + 1).min(bytes.len());
    let unit = &bytes[start..end];
    let mut out = bytes[..start].to_vec();
    let mut count = 0;
    while out.len() < BYTES {
        counted(&mut out, unit, count);
        count += 1;
    }
    out.extend_from_slice(&bytes[end..]);
    Some(out)
}

/// Whether a repeated part may start or end at this byte.
fn border(byte: u8) -> bool {
    !byte.is_ascii_alphanumeric()
}

/// Appends `unit` with each run of digits replaced by `count`.
fn counted(out: &mut Vec<u8>, unit: &[u8], count: usize) {
    let mut digits = false;
    for byte in unit {
        if !byte.is_ascii_digit() {
            out.push(*byte);
        } else if !digits {
            out.extend_from_slice(count.to_string().as_bytes());
        }
        digits = byte.is_ascii_digit();
    }
    if unit.is_empty() {
        out.push(b' ');
    }
}

/// FNV-1a.
fn hash(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3)
    })
}
