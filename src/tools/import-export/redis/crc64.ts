/** The CRC-64 at the end of a Redis RDB file: reflected, with initial value 0 and no final inversion. */
const polynomial = 0x95ac9329ac4bc9b5n;

const [high, low] = [new Uint32Array(256), new Uint32Array(256)];
for (let byte = 0; byte < 256; byte++) {
  let crc = BigInt(byte);
  for (let bit = 0; bit < 8; bit++) crc = (crc & 1n) === 1n ? (crc >> 1n) ^ polynomial : crc >> 1n;
  high[byte] = Number(crc >> 32n);
  low[byte] = Number(crc & 0xffffffffn);
}

export class Crc64 {
  private high = 0;
  private low = 0;

  add(bytes: Uint8Array): void {
    let [upper, lower] = [this.high, this.low];
    for (let index = 0; index < bytes.length; index++) {
      const tableIndex = (lower ^ (bytes[index] as number)) & 0xff;
      lower = ((lower >>> 8) | (upper << 24)) ^ (low[tableIndex] as number);
      upper = (upper >>> 8) ^ (high[tableIndex] as number);
    }
    this.high = upper;
    this.low = lower;
  }

  get value(): bigint {
    return (BigInt(this.high >>> 0) << 32n) | BigInt(this.low >>> 0);
  }
}
