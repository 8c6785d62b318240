/**
 * Takes a backup without a majority, from scans at consistency level `one`. It changes nothing in the cluster.
 *
 * Invariants:
 * 1. The manifest has `consistency: 'one'`, and a format version of its own.
 * 2. The manifest has no `cut`, so no other backup builds on it.
 * 3. The manifest names every range that was not read.
 */

import { mapConcurrent, RingraftError } from '../../../base/index.js';
import type { ScanItem } from '../../../protocol/calls/index.js';
import type { ClusterMap } from '../../../protocol/wire/index.js';
import { type ShownBucket, toBucketDescription } from '../../../router/admin-tasks/index.js';
import { maxConcurrentReads } from '../../backup-targets/index.js';
import { Catalog, hasEncryptionMismatch } from '../catalog.js';
import { checkSameCluster, identityOf } from '../cluster-identity.js';
import { FileWriter } from '../data-files/file-writer.js';
import {
  type BackupFile,
  encodeJson,
  levelOneFormatVersion,
  type Manifest,
  type MissingRange,
  manifestPathOf,
} from '../manifest.js';
import { settingsForBackup } from '../settings.js';
import { type CreateDeps, newBackupId } from './create.js';
import { leaderlessStream } from './leaderless-keys.js';
import { removeBackup, startHeartbeat } from './progress-file.js';

/** The replicas that are still running. */
type SurvivingReplicas = {
  readonly map: ClusterMap;
  /** The nodes that respond. */
  readonly nodes: readonly string[];
  /**
   * The ranges for which `findMissingRanges` and `scan` have found no replica. An implementation may throw for such a range
   * instead.
   */
  readonly missing: readonly MissingRange[];
  findMissingRanges(buckets: readonly ShownBucket[]): void;
  scan(bucket: ShownBucket): AsyncIterable<ScanItem>;
};

export type LevelOneDeps = Pick<CreateDeps, 'client' | 'clock' | 'signal' | 'store' | 'cluster'> & {
  readonly survivors: SurvivingReplicas;
  /** The rate limiter. It is called with the size of each chunk of lines, and may delay the next chunk. */
  readonly throttle?: ((bytes: number) => Promise<unknown>) | undefined;
};

type LineChunk = { readonly lines: Buffer; readonly records: number };
type ScanFindings = { revision: number; leasedLeftOut: number; readonly silentNodes: Set<string> };

const targetChunkLength = 256 * 1024;

async function* raftBucketChunks(
  { survivors }: LevelOneDeps,
  bucket: ShownBucket,
  findings: ScanFindings,
): AsyncGenerator<LineChunk> {
  let text = '';
  let records = 0;
  for await (const item of survivors.scan(bucket)) {
    const { key, value, revision, expiresAtMs, lease } = item;
    findings.revision = Math.max(findings.revision, revision);
    // Leased keys are left out: a scan does not return the TTL of a lease, and the key must not become permanent.
    if (lease !== undefined) {
      findings.leasedLeftOut++;
      continue;
    }
    const [keyB64, valueB64] = [key.toString('base64'), value.toString('base64')];
    text += `${JSON.stringify({ bucket: bucket.id, keyB64, valueB64, revision, expiresAtMs })}\n`;
    records++;
    if (text.length < targetChunkLength) continue;
    yield { lines: Buffer.from(text), records };
    text = '';
    records = 0;
  }
  yield { lines: Buffer.from(text), records };
}

async function* leaderlessChunks(
  deps: LevelOneDeps,
  bucket: ShownBucket,
  findings: ScanFindings,
): AsyncGenerator<LineChunk> {
  const stream = leaderlessStream(deps, deps.survivors.nodes, bucket, (unresponsiveNodes) => {
    for (const node of unresponsiveNodes) findings.silentNodes.add(node);
  });
  let cursor: string | undefined;
  do {
    const chunk = await stream.read(cursor);
    yield chunk;
    cursor = chunk.next;
  } while (cursor !== undefined);
}

async function copyBuckets(
  deps: LevelOneDeps,
  { id, buckets }: Pick<Manifest, 'id' | 'buckets'>,
  findings: ScanFindings,
): Promise<readonly BackupFile[]> {
  const files: (BackupFile | undefined)[] = [];
  let fileCount = 0;
  for (const bucket of buckets) {
    const contentKind = bucket.mode === 'leaderless' ? 'merging' : 'keys';
    const writer = new FileWriter(deps.store, id, contentKind, () => `${contentKind}-${++fileCount}.ndjson.gz`);
    const chunks =
      contentKind === 'keys' ? raftBucketChunks(deps, bucket, findings) : leaderlessChunks(deps, bucket, findings);
    for await (const { lines, records } of chunks) {
      if (deps.signal.aborted) throw new RingraftError('CLOSED', 'interrupted');
      files.push(await writer.add(lines, records));
      await deps.throttle?.(lines.length);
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
 * default.
 */
export async function hasConsistentBackups(store: LevelOneDeps['store']): Promise<boolean> {
  const catalog = await Catalog.open(store);
  const backups = await mapConcurrent(catalog.backupIds, maxConcurrentReads, (id) => catalog.entry(id));
  // A finished backup with another encryption key may be a consistent one.
  return backups.some((backup) =>
    backup.manifest === undefined
      ? hasEncryptionMismatch(backup) && catalog.sizes.has(manifestPathOf(backup.id))
      : backup.manifest.consistency !== 'one',
  );
}

export async function createLevelOneBackup(deps: LevelOneDeps): Promise<Manifest> {
  const { store, clock, cluster, survivors } = deps;
  const { map } = survivors;
  const buckets = map.buckets
    .filter(({ isRemoved }) => !isRemoved)
    .map((bucket) => withUncheckedIndexes(toBucketDescription(bucket)));
  survivors.findMissingRanges(buckets);
  const takenAtMs = clock.wallMs();
  const id = await newBackupId(deps, takenAtMs);
  const findings: ScanFindings = { revision: 0, leasedLeftOut: 0, silentNodes: new Set() };
  const heartbeat = await startHeartbeat(store, id, clock);
  try {
    const files = await copyBuckets(deps, { id, buckets }, findings);
    checkSameCluster(identityOf(map), identityOf((await deps.client.map()).map));
    const manifest: Manifest = {
      format: 'ringraft-backup',
      version: levelOneFormatVersion,
      consistency: 'one',
      id,
      cluster,
      ...identityOf(map),
      takenAtMs,
      shards: map.shards.length,
      revision: findings.revision + 1,
      buckets,
      settings: settingsForBackup(map.settings),
      files,
      ...(survivors.missing.length > 0 && { missing: survivors.missing }),
      ...(findings.leasedLeftOut > 0 && { leasedLeftOut: findings.leasedLeftOut }),
      ...(findings.silentNodes.size > 0 && { silentNodes: [...findings.silentNodes].sort() }),
    };
    await store.put(manifestPathOf(id), encodeJson(manifest));
    // A progress file left beside a manifest is harmless.
    await heartbeat.stop().catch(() => {});
    return manifest;
  } catch (error) {
    await heartbeat.stop().catch(() => {});
    // The first error is the one to report.
    await removeBackup(store, id).catch(() => {});
    throw error;
  }
}
