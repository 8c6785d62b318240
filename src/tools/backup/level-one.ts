/**
 * Takes a backup without a majority, from scans at consistency level `one`. It changes nothing in the cluster.
 *
 * Invariants:
 * 1. The manifest has `consistency: 'one'`, and a format version that older releases refuse.
 * 2. The manifest has no `cut`, so no other backup builds on it.
 * 3. The manifest names every range that was not read.
 */
import { RingraftError } from '../../base/index.js';
import { type ShownBucket, shownBucket } from '../../client/admin/index.js';
import type { ScanItem } from '../../client/core/index.js';
import type { ClusterMap } from '../../protocol/wire/index.js';
import { Catalog, isUnderAnotherKey } from './catalog.js';
import { checkSameCluster, identityOf } from './cluster-identity.js';
import { type CreateParts, newId } from './create.js';
import { FileWriter } from './file-writer.js';
import { inOrder } from './in-order.js';
import { leaderlessStream } from './leaderless-keys.js';
import {
  type BackupFile,
  encodeJson,
  levelOneFormatVersion,
  type Manifest,
  type MissingRange,
  manifestOf,
} from './manifest.js';
import { keptSettings } from './settings.js';
import { removeBackup, startHeartbeat } from './unfinished.js';

/** The replicas that are still running. */
export type SurvivingReplicas = {
  readonly map: ClusterMap;
  /** The nodes that respond. */
  readonly nodes: readonly string[];
  /**
   * The ranges for which `check` and `scan` have found no replica. An implementation may throw for such a range
   * instead.
   */
  readonly missing: readonly MissingRange[];
  check(buckets: readonly ShownBucket[]): void;
  scan(bucket: ShownBucket): AsyncIterable<ScanItem>;
};

export type LevelOneParts = Pick<CreateParts, 'client' | 'clock' | 'signal' | 'store' | 'cluster'> & {
  readonly survivors: SurvivingReplicas;
  /** The rate limiter. It is called with the size of each chunk of lines, and may delay the next chunk. */
  readonly pace?: ((bytes: number) => Promise<unknown>) | undefined;
};

type Piece = { readonly lines: Buffer; readonly records: number };
type Findings = { revision: number; leasedLeftOut: number; readonly silentNodes: Set<string> };

const pieceLength = 256 * 1024;

async function* ledPieces({ survivors }: LevelOneParts, bucket: ShownBucket, found: Findings): AsyncGenerator<Piece> {
  let text = '';
  let records = 0;
  for await (const item of survivors.scan(bucket)) {
    const { key, value, revision, expiresAtMs, lease } = item;
    found.revision = Math.max(found.revision, revision);
    // Leased keys are left out: a scan does not return the TTL of a lease, and the key must not become permanent.
    if (lease !== undefined) {
      found.leasedLeftOut++;
      continue;
    }
    const [keyB64, valueB64] = [key.toString('base64'), value.toString('base64')];
    text += `${JSON.stringify({ bucket: bucket.id, keyB64, valueB64, revision, expiresAtMs })}\n`;
    records++;
    if (text.length < pieceLength) continue;
    yield { lines: Buffer.from(text), records };
    text = '';
    records = 0;
  }
  yield { lines: Buffer.from(text), records };
}

async function* leaderlessPieces(parts: LevelOneParts, bucket: ShownBucket, found: Findings): AsyncGenerator<Piece> {
  const stream = leaderlessStream(parts, parts.survivors.nodes, bucket, (silent) => {
    for (const node of silent) found.silentNodes.add(node);
  });
  let after: string | undefined;
  do {
    const piece = await stream.read(after);
    yield piece;
    after = piece.next;
  } while (after !== undefined);
}

async function copyBuckets(
  parts: LevelOneParts,
  { id, buckets }: Pick<Manifest, 'id' | 'buckets'>,
  found: Findings,
): Promise<readonly BackupFile[]> {
  const files: (BackupFile | undefined)[] = [];
  let count = 0;
  for (const bucket of buckets) {
    const holds = bucket.mode === 'leaderless' ? 'merging' : 'keys';
    const writer = new FileWriter(parts.store, id, holds, () => `${holds}-${++count}.ndjson.gz`);
    const pieces = holds === 'keys' ? ledPieces(parts, bucket, found) : leaderlessPieces(parts, bucket, found);
    for await (const { lines, records } of pieces) {
      if (parts.signal.aborted) throw new RingraftError('CLOSED', 'interrupted');
      files.push(await writer.add(lines, records));
      await parts.pace?.(lines.length);
    }
    files.push(await writer.finish());
  }
  return files.flatMap((file) => file ?? []);
}

/**
 * Marks unique indexes as unverified. Shards read at different times may both hold a unique value. For an index in this
 * state, a restore reports duplicates and continues.
 */
function withUncheckedIndexes(bucket: ShownBucket): ShownBucket {
  const indexes = bucket.indexes?.map((index) => (index.unique ? { ...index, unique: false } : index));
  return indexes === undefined ? bucket : { ...bucket, indexes };
}

/**
 * Whether the storage has consistent backups. A level-one backup must not be put beside them: it would be restored by
 * default, and older releases could not list the directory.
 */
export async function hasOrdinaryBackups(store: LevelOneParts['store']): Promise<boolean> {
  const catalog = await Catalog.open(store);
  const known = await inOrder(catalog.ids, (id) => catalog.entry(id));
  // A finished backup with another encryption key may be a consistent one.
  return known.some((one) =>
    one.manifest === undefined
      ? isUnderAnotherKey(one) && catalog.sizes.has(manifestOf(one.id))
      : one.manifest.consistency !== 'one',
  );
}

export async function createLevelOneBackup(parts: LevelOneParts): Promise<Manifest> {
  const { store, clock, cluster, survivors } = parts;
  const { map } = survivors;
  const buckets = map.buckets
    .filter(({ isRemoved }) => !isRemoved)
    .map((one) => withUncheckedIndexes(shownBucket(one)));
  survivors.check(buckets);
  const takenAtMs = clock.wallMs();
  const id = await newId(parts, takenAtMs);
  const found: Findings = { revision: 0, leasedLeftOut: 0, silentNodes: new Set() };
  const mark = await startHeartbeat(store, id, clock);
  try {
    const files = await copyBuckets(parts, { id, buckets }, found);
    checkSameCluster(identityOf(map), identityOf((await parts.client.map()).map));
    const manifest: Manifest = {
      format: 'ringraft-backup',
      version: levelOneFormatVersion,
      consistency: 'one',
      id,
      cluster,
      ...identityOf(map),
      takenAtMs,
      shards: map.shards.length,
      revision: found.revision + 1,
      buckets,
      settings: keptSettings(map.settings),
      files,
      ...(survivors.missing.length > 0 && { missing: survivors.missing }),
      ...(found.leasedLeftOut > 0 && { leasedLeftOut: found.leasedLeftOut }),
      ...(found.silentNodes.size > 0 && { silentNodes: [...found.silentNodes].sort() }),
    };
    await store.put(manifestOf(id), encodeJson(manifest));
    // A progress file left beside a manifest is harmless.
    await mark.stop().catch(() => {});
    return manifest;
  } catch (error) {
    await mark.stop().catch(() => {});
    // The first error is the one to report.
    await removeBackup(store, id).catch(() => {});
    throw error;
  }
}
