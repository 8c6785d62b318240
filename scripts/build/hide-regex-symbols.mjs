// Makes RocksDB's prebuilt binding load on Linux.
//
// The binding exports its instances of the `std::regex` templates, and so does Node. The dynamic linker prefers Node's, which come
// from another version of the C++ library, and the process aborts with `std::bad_alloc` while the binding loads. The linker does not look
// up a symbol that is local and hidden, so after this step the binding calls its own code. Only the symbol table changes.
//
// The builds for glibc and for musl both export these symbols. The builds for macOS and Windows are left as they are.
import { readdirSync, readFileSync, renameSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

/** Matches the mangled names of `std::regex` and of `std::__detail`, which holds its compiler and its matcher. */
const regexSymbol = /^_Z(?:GVZ|Z|T[ISV])?N?K?St.*(?:regex|__detail)/;

// Offsets and constants of the ELF-64 object file format, under their names in elf.h.
const littleEndianElf64 = Buffer.from('\x7fELF\x02\x01', 'latin1');
const header = { e_shoff: 0x28, e_shentsize: 0x3a, e_shnum: 0x3c };
const section = { sh_type: 0x04, sh_offset: 0x18, sh_size: 0x20, sh_link: 0x28 };
const symbol = { st_name: 0, st_info: 4, st_other: 5, st_shndx: 6 };
const symbolBytes = 24;
const SHT_DYNSYM = 11;
const SHN_UNDEF = 0;
const STB_LOCAL = 0;
const STV_HIDDEN = 2;

/** The name and the file offset of each entry of `.dynsym` that the library itself defines. */
function* definedSymbols(elf) {
  const read64 = (offset) => Number(elf.readBigUInt64LE(offset));
  const sections = Array.from(
    { length: elf.readUInt16LE(header.e_shnum) },
    (_, index) => read64(header.e_shoff) + index * elf.readUInt16LE(header.e_shentsize),
  );
  const table = sections.find((offset) => elf.readUInt32LE(offset + section.sh_type) === SHT_DYNSYM);
  const names = read64(sections[elf.readUInt32LE(table + section.sh_link)] + section.sh_offset);
  const start = read64(table + section.sh_offset);
  for (let offset = start; offset < start + read64(table + section.sh_size); offset += symbolBytes) {
    if (elf.readUInt16LE(offset + symbol.st_shndx) === SHN_UNDEF) continue;
    const name = names + elf.readUInt32LE(offset + symbol.st_name);
    yield { name: elf.toString('latin1', name, elf.indexOf(0, name)), offset };
  }
}

function hideInFile(path) {
  const elf = readFileSync(path);
  if (!elf.subarray(0, littleEndianElf64.length).equals(littleEndianElf64)) {
    throw new Error(`${path} is not a little-endian ELF-64 file`);
  }
  const exported = [...definedSymbols(elf)].filter(
    ({ name, offset }) => regexSymbol.test(name) && elf[offset + symbol.st_other] !== STV_HIDDEN,
  );
  if (exported.length === 0) return 0;
  for (const { offset } of exported) {
    // The upper four bits are the binding, the lower four the type.
    elf[offset + symbol.st_info] = (STB_LOCAL << 4) | (elf[offset + symbol.st_info] & 0x0f);
    elf[offset + symbol.st_other] = STV_HIDDEN;
  }
  // The file is replaced, not overwritten: it may be a hard link into a package store, or mapped by a running process.
  const replacement = `${path}.${process.pid}.tmp`;
  writeFileSync(replacement, elf, { mode: statSync(path).mode });
  renameSync(replacement, path);
  return exported.length;
}

/**
 * `path` is one build of the binding, or a directory of prebuilds, in which only the Linux builds are changed. Returns
 * the number of symbols hidden, which is 0 on a second run.
 */
export function hideRegexSymbols(path) {
  if (!statSync(path).isDirectory()) return hideInFile(path);
  return readdirSync(path, { recursive: true })
    .filter((name) => /\.(glibc|musl)\.node$/.test(name))
    .reduce((count, name) => count + hideInFile(join(path, name)), 0);
}
