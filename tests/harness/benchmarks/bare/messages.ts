/** The messages between the bare programs and their client. A batch is `(key bytes:u16 value bytes:u32 key value)*`. */

export const memberCount = 3;
const pairHeadBytes = 6;

export type Kind = 'value' | 'batch';

/** Any member serves these subjects. `name` is the key of a put or get. */
export const requestSubject = (kind: Kind | 'get', name: string): string => `bare.${kind}.${name}`;

/** The subjects of one member. */
export const memberSubject = (member: number, kind: Kind | 'ready'): string => `bare.member.${member}.${kind}`;

export function batchOf(keys: readonly string[], value: Buffer): Buffer {
  const batch = Buffer.allocUnsafe(keys.reduce((sum, key) => sum + pairHeadBytes + key.length + value.length, 0));
  let at = 0;
  for (const key of keys) {
    at = batch.writeUInt32BE(value.length, batch.writeUInt16BE(key.length, at));
    at += batch.write(key, at, 'latin1');
    at += value.copy(batch, at);
  }
  return batch;
}

export function* pairsIn(batch: Buffer): Generator<readonly [key: Buffer, value: Buffer]> {
  for (let at = 0; at < batch.length; ) {
    const valueAt = at + pairHeadBytes + batch.readUInt16BE(at);
    const end = valueAt + batch.readUInt32BE(at + 2);
    yield [batch.subarray(at + pairHeadBytes, valueAt), batch.subarray(valueAt, end)];
    at = end;
  }
}
