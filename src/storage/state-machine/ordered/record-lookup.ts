/**
 * Finds the records for one read of an ordered bucket: in memory, else in the engine, or in the read's pin if they have
 * changed since. A record has all versions of its key and a read wants few of them, so one in memory is not copied.
 */
import { type BucketId, bytesToMapKey } from '../../../base/index.js';
import { ringHash } from '../../../protocol/ring/index.js';
import { dataKey } from '../records/keys.js';
import type { StoredValue } from '../records/stored-values.js';
import { versionAt } from '../records/versions.js';
import type { ValueReader } from '../values/value-reader.js';
import type { PinnedBucket } from './pinned-buckets.js';

/** A stored key. With a `revision`, that version is taken from the pin if the key has lost it since. */
type WantedKey = { readonly key: Buffer; readonly revision?: number };

/** Why a record is yet to be loaded: it is not in memory, it is also large, or it has changed since the pin. */
type Pending = 'uncached' | 'large' | 'pinned';

/** Records up to this size are read together, and larger ones one at a time. */
const maxSmallRecordBytes = 16 * 1024;
/** About this many records are kept for the later versions of their keys. */
const maxLoadedRecords = 1024;
const maxKeysPerLoad = { uncached: 256, large: 1, pinned: 4 };

export class RecordLookup {
  /** The size of the large and pinned records that were loaded. */
  slowBytes = 0;
  private readonly loaded = new Map<
    string,
    { readonly record: StoredValue | 'large' | undefined; readonly isPinned: boolean }
  >();

  constructor(
    private readonly reader: ValueReader,
    private readonly query: { readonly bucketId: BucketId; readonly isNewestOnly: boolean },
    private readonly pin: PinnedBucket | undefined,
  ) {}

  /** Undefined if the key has no record. The result may be a view (`ValueReader.view`). */
  get({ key, revision }: WantedKey): StoredValue | Pending | undefined {
    const loaded = this.loaded.size === 0 ? undefined : this.loaded.get(bytesToMapKey(key));
    const record = loaded === undefined ? this.reader.view(this.query.bucketId, key) : (loaded.record ?? null);
    if (record === undefined) return 'uncached';
    if (record === 'large' || this.pin === undefined || loaded?.isPinned === true) return record ?? undefined;
    const isWritten = record !== null && record.revision > this.pin.head.revision;
    return isWritten || (revision !== undefined && this.hasDropped(record, revision))
      ? 'pinned'
      : (record ?? undefined);
  }

  /** Whether the key is known to have changed since the record that `get` returned was read or pinned. */
  isOutdated({ key, revision }: WantedKey): boolean {
    if (this.loaded.get(bytesToMapKey(key))?.isPinned === true) return true;
    const record = this.reader.view(this.query.bucketId, key);
    return record !== undefined && record?.revision !== revision;
  }

  /** Whether a pinned version has since expired or been purged. Unlike a write, that gives the record no newer revision. */
  private hasDropped(record: StoredValue | null, revision: number): boolean {
    if (record === null) return true;
    if (record.revision === revision || (this.query.isNewestOnly && record.revision > revision)) return false;
    return versionAt(record, revision) === undefined;
  }

  /** Loads the record of the first key, for which `get` has returned `reason`, and those of further keys with that reason. */
  async load(reason: Pending, wantedKeys: readonly WantedKey[]): Promise<void> {
    const keysByName = new Map<string, Buffer>();
    for (const wanted of wantedKeys) {
      if (this.get(wanted) === reason) keysByName.set(bytesToMapKey(wanted.key), wanted.key);
      if (keysByName.size === maxKeysPerLoad[reason]) break;
    }
    if (reason === 'uncached' && this.loaded.size >= maxLoadedRecords) this.loaded.clear();
    const keys = [...keysByName.values()];
    const isPinned = reason === 'pinned';
    const records = await (isPinned
      ? (this.pin as PinnedBucket).recordsOf(keys)
      : this.fetch(keys, reason === 'uncached'));
    for (const [i, name] of [...keysByName.keys()].entries()) {
      const record = records[i];
      this.loaded.set(name, { record, isPinned });
      if (reason !== 'uncached' && typeof record === 'object') this.slowBytes += record.encoded.length;
    }
  }

  /** Caches nothing, because a listing would displace the values that clients read. */
  private fetch(keys: readonly Buffer[], skipsLarge: boolean): Promise<readonly (StoredValue | 'large' | undefined)[]> {
    const largeIndexes = new Set<number>();
    const skipLarge = { maxBytes: maxSmallRecordBytes, onSkipped: (i: number): void => void largeIndexes.add(i) };
    return new Promise((resolve, reject) => {
      this.reader.fetch(
        keys.map((key) => dataKey(this.query.bucketId, ringHash(key), key)),
        (error, records) =>
          error ? reject(error) : resolve(records.map((record, i) => (largeIndexes.has(i) ? 'large' : record))),
        0,
        skipsLarge ? skipLarge : undefined,
      );
    });
  }
}
