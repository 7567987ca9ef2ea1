"""Checks a program for macOS as far as that is possible without a Mac. The structures are those of
Apple's headers mach-o/loader.h and kern/cs_blobs.h."""

import hashlib
import struct

MAGIC, CPU_ARM64 = 0xFEEDFACF, 0x0100000C
LOAD_LIBRARY, CODE_SIGNATURE, BUILD_VERSION = 0xC, 0x1D, 0x32
CODE_DIRECTORY, SHA256 = 0xFADE0C02, 2


def load_commands(program):
    """Yields the type and the bytes of each load command."""
    magic, cpu, _, _, count = struct.unpack_from("<5I", program)
    assert (magic, cpu) == (MAGIC, CPU_ARM64), "this is no Mach-O file for arm64"
    offset = 32
    for _ in range(count):
        kind, size = struct.unpack_from("<2I", program, offset)
        yield kind, program[offset : offset + size]
        offset += size


def command(program, wanted):
    return next(data for kind, data in load_commands(program) if kind == wanted)


def libraries(program):
    commands = (data for kind, data in load_commands(program) if kind == LOAD_LIBRARY)
    return [data[24:].rstrip(b"\0").decode() for data in commands]


def oldest_system(program):
    """The major version of the oldest macOS that runs the program."""
    return struct.unpack_from("<I", command(program, BUILD_VERSION), 12)[0] >> 16


def check_signature(program):
    """macOS on arm64 kills a program if a page differs from its hash in the signature."""
    (start,) = struct.unpack_from("<I", command(program, CODE_SIGNATURE), 8)
    directory = start + struct.unpack_from(">I", program, start + 16)[0]
    fields = struct.unpack_from(">9I4B", program, directory)
    magic, _, _, _, hashes, _, _, pages, end, hash_bytes, hash_type, _, page_bits = fields
    assert (magic, hash_type, end) == (CODE_DIRECTORY, SHA256, start)
    for number in range(pages):
        page = program[number << page_bits : min((number + 1) << page_bits, end)]
        signed = directory + hashes + number * hash_bytes
        assert hashlib.sha256(page).digest() == program[signed : signed + hash_bytes], number
