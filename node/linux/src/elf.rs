//! Reads single parts of a 64-bit ELF program in little endian (System V ABI, chapters 4 and 5).
//! It never reads the whole file, because an idle process may keep freed memory.
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;

/// The type of the program header that names the loader.
const PT_INTERP: u64 = 3;

/// Returns the loader that the program asks for, or `None` if it is static or no ELF file.
pub(crate) fn interpreter(file: &File) -> io::Result<Option<PathBuf>> {
    if !is_elf(file)? {
        return Ok(None);
    }
    // `e_phoff`, `e_phentsize` and `e_phnum`.
    for header in headers(file, 32, 54, 56)? {
        if number(file, header, 4)? == PT_INTERP {
            let path = bytes(file, number(file, header + 8, 8)?, number(file, header + 32, 8)?)?;
            return Ok(Some(String::from_utf8_lossy(&path).trim_end_matches('\0').into()));
        }
    }
    Ok(None)
}

/// Returns the content of the section `name`, or `None` if there is none.
pub(crate) fn section(file: &File, name: &str) -> io::Result<Option<Vec<u8>>> {
    if !is_elf(file)? {
        return Ok(None);
    }
    // `sh_offset` and `sh_size`.
    let content =
        |header: u64| bytes(file, number(file, header + 24, 8)?, number(file, header + 32, 8)?);
    // `e_shoff`, `e_shentsize` and `e_shnum`, and then `e_shstrndx`: the section with all names.
    let headers = headers(file, 40, 58, 60)?;
    let Some(&header_of_names) = headers.get(number(file, 62, 2)? as usize) else {
        return Ok(None);
    };
    let names = content(header_of_names)?;

    let wanted = format!("{name}\0");
    for header in headers {
        let own_name = names.get(number(file, header, 4)? as usize..);
        if own_name.is_some_and(|own_name| own_name.starts_with(wanted.as_bytes())) {
            return content(header).map(Some);
        }
    }
    Ok(None)
}

fn is_elf(file: &File) -> io::Result<bool> {
    Ok(bytes(file, 0, 5)? == b"\x7fELF\x02")
}

/// Returns the offset of each header in a table. The arguments are the offsets of the fields that
/// have the table's position, the size of a header, and their number.
fn headers(file: &File, position: u64, size: u64, count: u64) -> io::Result<Vec<u64>> {
    let start = number(file, position, 8)?.min(file.metadata()?.len());
    let size = number(file, size, 2)?;
    Ok((0..number(file, count, 2)?).map(|index| start + index * size).collect())
}

fn number(file: &File, offset: u64, length: usize) -> io::Result<u64> {
    let mut bytes = [0; 8];
    file.read_exact_at(&mut bytes[..length], offset)?;
    Ok(u64::from_le_bytes(bytes))
}

fn bytes(file: &File, offset: u64, length: u64) -> io::Result<Vec<u8>> {
    if offset.saturating_add(length) > file.metadata()?.len() {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    let mut bytes = vec![0; length as usize];
    file.read_exact_at(&mut bytes, offset)?;
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_section_is_found_by_its_whole_name() {
        let own = File::open("/proc/self/exe").expect("opens");
        let loader = interpreter(&own).expect("reads").expect("the tests are linked dynamically");
        let expected = format!("{}\0", loader.display()).into_bytes();
        assert_eq!(section(&own, ".interp").expect("reads"), Some(expected));
        assert_eq!(section(&own, ".inter").expect("reads"), None);
    }
}
