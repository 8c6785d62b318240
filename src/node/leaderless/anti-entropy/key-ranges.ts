/** Reads the keys of a bucket in order, one range at a time. */
import { type BucketId, keyAfter } from '../../../base/index.js';
import type { LeaderlessStore, PageBudget, ScanPageResult } from '../../../storage/state-machine/index.js';

export type KeyPredicate = (key: Buffer) => boolean;

export type KeyRangeLimits = {
  /** Limits the keys that are examined, whether or not they are accepted. */
  readonly budget?: PageBudget;
  readonly keys: number;
  readonly bytes: number;
  readonly keysOnly: boolean;
  readonly gte?: Buffer;
  readonly lt?: Buffer | undefined;
};

/** Reads one page of the keys that follow `after`. An empty `after` starts at the first key. */
export function scanKeyRange(
  store: LeaderlessStore,
  bucketId: BucketId,
  after: Buffer,
  accept: KeyPredicate,
  limits: KeyRangeLimits,
): Promise<ScanPageResult> {
  const startKey = after.length === 0 ? after : keyAfter(after);
  const { gte = startKey } = limits;
  const query = {
    gte: Buffer.compare(gte, startKey) < 0 ? startKey : gte,
    lt: limits.lt,
    reverse: false,
    keysOnly: limits.keysOnly,
    limit: limits.keys,
    maxBytes: limits.bytes,
    accept,
    share: 1,
    budget: limits.budget,
    nowMs: 0,
    // A key can be listed even if its value is damaged.
    toleratesDamage: limits.keysOnly,
  };
  return new Promise((resolve, reject) =>
    store.scan(bucketId, query, (error, page) => (error === undefined ? resolve(page) : reject(error))),
  );
}

/** Lists all keys that follow `after`, up to and including `upTo`. An empty `upTo` means the end of the bucket. */
export async function scanKeys(
  store: LeaderlessStore,
  bucketId: BucketId,
  after: Buffer,
  upTo: Buffer,
  accept: KeyPredicate,
): Promise<readonly Buffer[]> {
  const keys: Buffer[] = [];
  const lt = upTo.length === 0 ? undefined : keyAfter(upTo);
  for (let from = after; ;) {
    const page = await scanKeyRange(store, bucketId, from, accept, { keys: 4096, bytes: 2 ** 20, keysOnly: true, lt });
    for (const { key } of page.pairs) keys.push(key);
    if (!page.more) return keys;
    from = page.resumeAfter;
  }
}
