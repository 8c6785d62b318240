/** CRC-32C (Castagnoli), the checksum of the engines' table files. Node provides only CRC-32. */

const polynomial = 0x82f63b78;

const crcTable = Uint32Array.from({ length: 256 }, (_, byte) => {
  let crc = byte;
  for (let bit = 0; bit < 8; bit++) crc = crc & 1 ? (crc >>> 1) ^ polynomial : crc >>> 1;
  return crc >>> 0;
});

export function crc32c(bytes: Buffer): number {
  let crc = 0xffff_ffff;
  for (let offset = 0; offset < bytes.length; offset++) {
    crc = (crcTable[(crc ^ (bytes[offset] as number)) & 0xff] as number) ^ (crc >>> 8);
  }
  return (crc ^ 0xffff_ffff) >>> 0;
}
