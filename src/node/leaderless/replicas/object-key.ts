/** A key of a leaderless bucket, and its string form (its name) for use as a Map key. */
import type { BucketId } from '../../../base/index.js';

export type ObjectKey = {
  readonly bucketId: BucketId;
  readonly key: Buffer;
  /** Cached by `keyNameOf`. */
  name?: string;
};

/** The name is one character for the bucket id, then one per byte of the key. */
export function keyNameOf(key: ObjectKey): string {
  key.name ??= String.fromCharCode(key.bucketId) + key.key.toString('latin1');
  return key.name;
}
export const bucketOfName = (name: string): BucketId => name.charCodeAt(0) as BucketId;
export const keyOfName = (name: string): ObjectKey => ({
  bucketId: bucketOfName(name),
  key: Buffer.from(name.slice(1), 'latin1'),
});

/** Moves the selected entries between two Maps that are keyed by name. */
export function moveKeys<Value>(
  from: Map<string, Value>,
  to: Map<string, Value>,
  isMoved: (value: Value) => boolean,
): void {
  for (const [name, value] of from) {
    if (!isMoved(value)) continue;
    from.delete(name);
    to.set(name, value);
  }
}
