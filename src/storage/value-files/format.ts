/**
 * The byte format of value files, and of their pointers and records in the tree (docs/internals/data-format.md).
 * Numbers are big-endian. These constants are on disk: changing one loses data.
 *
 *   file        = chunk*
 *   chunk       = "VALS" crc:u32 directory bytes:u32 value bytes:u32 directory value*     crc over the two lengths and the directory
 *   directory   = (value bytes:u32 key bytes:u32 key)*
 *   pointer     = kind:u8 file:u32 offset:u32 bytes:u32 checksum:u32                      under the value's key
 *   file record = version:u8 bytes:u32 (offset:u32 weight:u32 key bytes:u32 key)*         under "v" file:u32
 */
import { crc32 } from 'node:zlib';

export type ValuePointer = {
  readonly isCompressed: boolean;
  readonly file: number;
  readonly offset: number;
  /** The size in the file, after compression. */
  readonly bytes: number;
  /**
   * The last four bytes of the value, which are its checksum. They keep another value from being mistaken for this one.
   */
  readonly checksum: number;
};

/** The first byte of a pointer. No value that is stored inline in the tree begins with either. */
const plainKind = 0x80;
const compressedKind = 0x81;
const pointerBytes = 17;

export const checksumOf = (value: Buffer): number => value.readUInt32BE(value.length - 4);

export function encodePointer({ isCompressed, file, offset, bytes, checksum }: ValuePointer): Buffer {
  const encoded = Buffer.allocUnsafe(pointerBytes);
  encoded[0] = isCompressed ? compressedKind : plainKind;
  encoded.writeUInt32BE(file, 1);
  encoded.writeUInt32BE(offset, 5);
  encoded.writeUInt32BE(bytes, 9);
  encoded.writeUInt32BE(checksum, 13);
  return encoded;
}

/** Returns undefined if the bytes are not a pointer. */
export function decodePointer(encoded: Buffer | undefined): ValuePointer | undefined {
  if (encoded?.length !== pointerBytes || (encoded[0] !== plainKind && encoded[0] !== compressedKind)) return undefined;
  return {
    isCompressed: encoded[0] === compressedKind,
    file: encoded.readUInt32BE(1),
    offset: encoded.readUInt32BE(5),
    bytes: encoded.readUInt32BE(9),
    checksum: encoded.readUInt32BE(13),
  };
}

/** The key of a value, and its location in a file. */
export type ValueLocation = { readonly key: Buffer; readonly offset: number; readonly bytes: number };

const chunkMagic = 0x56414c53;
export const chunkHeaderBytes = 16;
export const directoryEntryHeaderBytes = 8;

/** Encodes the header and the directory, which precede the values of a chunk. */
export function encodeChunkHeader(values: readonly Pick<ValueLocation, 'key' | 'bytes'>[]): Buffer {
  const directoryBytes = values.reduce((sum, { key }) => sum + directoryEntryHeaderBytes + key.length, 0);
  const header = Buffer.allocUnsafe(chunkHeaderBytes + directoryBytes);
  let cursor = chunkHeaderBytes;
  let valueBytes = 0;
  for (const { key, bytes } of values) {
    cursor = header.writeUInt32BE(key.length, header.writeUInt32BE(bytes, cursor));
    cursor += key.copy(header, cursor);
    valueBytes += bytes;
  }
  header.writeUInt32BE(chunkMagic, 0);
  header.writeUInt32BE(directoryBytes, 8);
  header.writeUInt32BE(valueBytes, 12);
  header.writeUInt32BE(crc32(header.subarray(8)), 4);
  return header;
}

/**
 * The size of the header and directory of the chunk that begins with these bytes. Undefined if they do not begin a
 * chunk.
 */
export const headerBytesOf = (leadingBytes: Buffer): number | undefined =>
  leadingBytes.length < chunkHeaderBytes || leadingBytes.readUInt32BE(0) !== chunkMagic
    ? undefined
    : chunkHeaderBytes + leadingBytes.readUInt32BE(8);

/** Lists the values of the chunk at `chunkOffset`. Undefined if its header or directory is damaged. */
export function decodeChunkHeader(header: Buffer, chunkOffset: number): readonly ValueLocation[] | undefined {
  if (header.length !== headerBytesOf(header) || crc32(header.subarray(8)) !== header.readUInt32BE(4)) return undefined;
  const values: ValueLocation[] = [];
  let offset = chunkOffset + header.length;
  for (let cursor = chunkHeaderBytes; cursor < header.length;) {
    const bytes = header.readUInt32BE(cursor);
    const end = cursor + directoryEntryHeaderBytes + header.readUInt32BE(cursor + 4);
    values.push({ key: header.subarray(cursor + directoryEntryHeaderBytes, end), offset, bytes });
    offset += bytes;
    cursor = end;
  }
  return values;
}

/**
 * A sampled value that represents `weight` equal ranges of its file. Those ranges count as live while the value is
 * live.
 */
export type ValueSample = { readonly key: Buffer; readonly offset: number; readonly weight: number };

/** The tree's record of a value file. No pointer refers to an offset beyond `bytes`. */
export type FileRecord = { readonly bytes: number; readonly samples: readonly ValueSample[] };

const fileRecordTag = 0x76;
const recordVersion = 1;
const recordHeaderBytes = 5;
const sampleHeaderBytes = 12;

export const fileRecordRange = { gte: Buffer.of(fileRecordTag), lt: Buffer.of(fileRecordTag + 1) };

export function fileRecordKey(file: number): Buffer {
  const key = Buffer.alloc(5, fileRecordTag);
  key.writeUInt32BE(file, 1);
  return key;
}

export const fileOfRecordKey = (key: Buffer): number | undefined =>
  key.length === 5 ? key.readUInt32BE(1) : undefined;

export function encodeFileRecord({ bytes, samples }: FileRecord): Buffer {
  const record = Buffer.allocUnsafe(
    samples.reduce((sum, { key }) => sum + sampleHeaderBytes + key.length, recordHeaderBytes),
  );
  record[0] = recordVersion;
  let cursor = record.writeUInt32BE(bytes, 1);
  for (const { key, offset, weight } of samples) {
    cursor = record.writeUInt32BE(key.length, record.writeUInt32BE(weight, record.writeUInt32BE(offset, cursor)));
    cursor += key.copy(record, cursor);
  }
  return record;
}

/** Returns undefined if the bytes are not a valid file record. */
export function decodeFileRecord(record: Buffer | undefined): FileRecord | undefined {
  if (record === undefined || record.length < recordHeaderBytes || record[0] !== recordVersion) return undefined;
  const samples: ValueSample[] = [];
  for (let cursor = recordHeaderBytes; cursor < record.length;) {
    const keyOffset = cursor + sampleHeaderBytes;
    if (keyOffset >= record.length) return undefined;
    const key = record.subarray(keyOffset, keyOffset + record.readUInt32BE(cursor + 8));
    if (key.length === 0) return undefined;
    samples.push({ key, offset: record.readUInt32BE(cursor), weight: record.readUInt32BE(cursor + 4) });
    cursor = keyOffset + key.length;
  }
  return { bytes: record.readUInt32BE(1), samples };
}

export const valueFileName = (file: number): string => `${file.toString(16).padStart(8, '0')}.values`;

export const parseValueFileName = (name: string): number | undefined =>
  /^[0-9a-f]{8}\.values$/.test(name) ? Number.parseInt(name, 16) : undefined;
