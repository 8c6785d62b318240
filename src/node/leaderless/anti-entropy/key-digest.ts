/**
 * What a copy holds of a key, in eight bytes. Two copies that have the same events and other hashes are not equal. What a moment changes by
 * itself (times to live, marks of deletions) is left out.
 */
import { hash64 } from '../../../protocol/ring/index.js';
import { isLasting } from '../coordinator/contradictions.js';
import { type CrdtObject, encodeObject } from '../crdt/crdt-object.js';
import { noContext } from '../crdt/version-vector.js';

/** 0: nothing that counts. */
export function hashOfObject(key: Buffer, object: CrdtObject, nowMs: number): bigint {
  const { entries, context } = object;
  const lasting = entries.filter((entry) => isLasting(entry, nowMs));
  if (lasting.length === 0) return 0n;
  const isAll = lasting.length === entries.length && context.size === 0;
  return hash64(encodeObject(isAll ? object : { entries: lasting, context: noContext }), hash64(key));
}
