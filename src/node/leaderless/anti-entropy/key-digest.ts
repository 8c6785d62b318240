/**
 * An eight-byte digest of a replica's object for one key. Two replicas with the same dots and different digests have
 * diverged. Entries that can change with time alone (values about to expire, tombstones) are left out.
 */
import { hash64 } from '../../../protocol/ring/index.js';
import { isTimeInvariant } from '../coordinator/contradictions.js';
import { type CrdtObject, encodeObject } from '../crdt/crdt-object.js';
import { emptyVector } from '../crdt/version-vector.js';

/** Returns 0 if the object has no entry that takes part in comparisons. */
export function hashOfObject(key: Buffer, object: CrdtObject, nowMs: number): bigint {
  const { entries, context } = object;
  const stableEntries = entries.filter((entry) => isTimeInvariant(entry, nowMs));
  if (stableEntries.length === 0) return 0n;
  const isUnchanged = stableEntries.length === entries.length && context.size === 0;
  return hash64(encodeObject(isUnchanged ? object : { entries: stableEntries, context: emptyVector }), hash64(key));
}
