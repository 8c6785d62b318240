/** The messages between the bare programs and their client. A batch is `(key bytes:u16 value bytes:u32 key value)*`. */

export const memberCount = 3;
const pairHeaderBytes = 6;

export type BareWriteKind = 'value' | 'batch';
export type BareRequestKind = BareWriteKind | 'get' | 'stale-get';

/** Any member serves these subjects. `name` is the key of a put or get. */
export const requestSubject = (kind: BareRequestKind, name: string): string => `bare.${kind}.${name}`;

/** The subjects of one member. */
export const memberSubject = (member: number, kind: BareWriteKind | 'ping'): string => `bare.member.${member}.${kind}`;

export function encodeBatch(keys: readonly string[], value: Buffer): Buffer {
  const batch = Buffer.allocUnsafe(keys.reduce((sum, key) => sum + pairHeaderBytes + key.length + value.length, 0));
  let offset = 0;
  for (const key of keys) {
    offset = batch.writeUInt32BE(value.length, batch.writeUInt16BE(key.length, offset));
    offset += batch.write(key, offset, 'latin1');
    offset += value.copy(batch, offset);
  }
  return batch;
}

export function* decodePairs(batch: Buffer): Generator<readonly [key: Buffer, value: Buffer]> {
  for (let offset = 0; offset < batch.length;) {
    const valueOffset = offset + pairHeaderBytes + batch.readUInt16BE(offset);
    const end = valueOffset + batch.readUInt32BE(offset + 2);
    yield [batch.subarray(offset + pairHeaderBytes, valueOffset), batch.subarray(valueOffset, end)];
    offset = end;
  }
}
