/**
 * Restores the keys of Raft buckets with their original revisions and history. No watcher sees these writes, because
 * the bucket has a temporary name until it is complete.
 *
 * Invariant: before the first key is restored, every shard's revision floor is raised above the revisions of the old
 * cluster, so every later write gets a greater revision.
 */
import { type Clock, InFlightWindow, isRingraftError, mapConcurrent, RingraftError } from '../../../base/index.js';
import type { DirectClient } from '../../../client/direct/index.js';
import { ringHash } from '../../../protocol/ring/index.js';
import type { ClusterMap, MapBucket, RestoredKey } from '../../../protocol/wire/index.js';
import { ClusterDebtThrottle } from '../../import-export/index.js';
import type { BackupChain } from '../chain.js';
import { LatestLines } from '../data-files/latest-lines.js';
import { type BackupLine, leaseIn, restoredKey } from '../data-files/line-format.js';
import { filesWith, finishLayer, readLines } from '../data-files/read-lines.js';
import type { BackupFile, Manifest } from '../manifest.js';

const keysPerBatch = 1000;
const bytesPerBatch = 1024 * 1024;
const maxBatchesInFlight = 6;
const maxConcurrentFiles = 2;
const writeTimeoutMs = 30_000;

/**
 * An upper bound on the revisions that a shard assigns per millisecond. The floor allows for them, because clients may
 * have seen revisions that the old cluster assigned after the backup.
 */
const maxRevisionsPerMs = 100;
export const revisionSafetyMargin = 1_000_000;
const maxRevisionFloor = 2 ** 46;

const revisionFloorOf = ({ revision, takenAtMs }: Manifest, nowMs: number): number => {
  const floor = revision + revisionSafetyMargin + maxRevisionsPerMs * Math.max(0, nowMs - takenAtMs);
  return floor < maxRevisionFloor ? floor : revision + revisionSafetyMargin;
};

/** A key without versions, which only raises the revision floor. */
const floorRaisingKey = (floor: number): RestoredKey => ({
  key: Buffer.from('floor'),
  versions: [],
  floor,
  expiresAtMs: 0,
});

/**
 * Makes an ordered bucket continue above the one that it is about to replace. That one's sequence may have leapt past
 * the floor since the backup, as in a forced recovery.
 */
export async function raiseRevisionFloorAbove(
  client: DirectClient,
  replacedBucket: MapBucket,
  targetBucket: string,
): Promise<void> {
  const { head } = await client.ordered.versions(replacedBucket, 0, 0);
  const [outcome] = await client.restoreMany(
    targetBucket,
    [floorRaisingKey(head.revision + revisionSafetyMargin)],
    writeTimeoutMs,
  );
  if (outcome?.ok === false) throw outcome.error;
}

/**
 * A backup copies several shards at a time, so their files alternate. That spreads a restore over the nodes of a large
 * cluster. If every node holds every shard, it only makes each compaction rewrite all shards in progress.
 */
function inRestoreOrder(files: readonly BackupFile[], { shards }: ClusterMap): readonly BackupFile[] {
  const nodeCount = new Set(shards.flatMap(({ replicas }) => replicas.map(({ nodeId }) => nodeId))).size;
  if (shards.some(({ replicas }) => replicas.length < nodeCount)) return files;
  return files.toSorted((a, b) => (a.firstShard ?? 0) - (b.firstShard ?? 0));
}

export type KeyRestorerDeps = {
  readonly client: DirectClient;
  readonly clock: Clock;
  readonly signal: AbortSignal;
  readonly onFile: (file: BackupFile) => void;
};

/** Maps a bucket's id in the backup to the name of the bucket that receives its keys. */
export type BucketNamesById = ReadonlyMap<number, string>;

type KeyBatch = { readonly keys: RestoredKey[]; bytes: number };

export class KeyRestorer {
  private readonly inFlight = new InFlightWindow(maxBatchesInFlight);
  private failure: unknown;
  readonly restoredKeyCounts = new Map<number, number>();
  /** The number of leased keys that were not restored, by bucket id. */
  readonly leasedKeysSkipped = new Map<number, number>();
  private readonly floor: number;
  private readonly debtThrottle: ClusterDebtThrottle;

  constructor(
    private readonly deps: KeyRestorerDeps,
    private readonly chain: BackupChain,
    private readonly targetBucketNames: BucketNamesById,
  ) {
    this.floor = revisionFloorOf(chain.newestLayer.manifest, deps.clock.wallMs());
    this.debtThrottle = new ClusterDebtThrottle(deps.client, deps.clock, deps.signal);
  }

  /**
   * Raises the revision floor of each ordered bucket and each shard by sending it a dummy key without versions, which is
   * not stored.
   */
  async raiseRevisionFloors(): Promise<void> {
    let targetBucket: string | undefined;
    for (const { id, ordered } of this.chain.newestLayer.manifest.buckets) {
      const name = this.targetBucketNames.get(id);
      if (name === undefined || ordered !== true) targetBucket ??= name;
      else await this.restoreBatch(name, [floorRaisingKey(this.floor)]);
    }
    if (targetBucket === undefined) return;
    const { map } = await this.deps.client.map();
    const uncoveredShards = new Set(map.shards);
    const keys: RestoredKey[] = [];
    for (let number = 0; uncoveredShards.size > 0; number++) {
      const key = Buffer.from(`floor-${number}`);
      const ringPosition = ringHash(key);
      for (const shard of uncoveredShards) {
        if (ringPosition < shard.arcStart || ringPosition >= shard.arcEnd) continue;
        uncoveredShards.delete(shard);
        keys.push({ key, versions: [], floor: this.floor, expiresAtMs: 0 });
      }
    }
    await this.restoreBatch(targetBucket, keys);
  }

  private get bucketIds(): ReadonlySet<number> {
    return new Set(this.targetBucketNames.keys());
  }

  /** Restores the latest state of each key, reading the newest layer first. */
  async restore(): Promise<void> {
    const latestLines = new LatestLines(this.chain.length - 1);
    const { map } = await this.deps.client.map(writeTimeoutMs);
    for await (const layer of this.chain.layers()) {
      const files = inRestoreOrder(filesWith(layer.manifest, 'keys', this.bucketIds), map);
      await mapConcurrent(files, maxConcurrentFiles, async (file) => {
        await this.restoreFile(await readLines(layer, file), (line) => latestLines.acceptIfLatest(line));
        this.deps.onFile(file);
      });
      await finishLayer(layer, latestLines, this.bucketIds, this.deps.onFile);
    }
    await this.waitForBatches();
  }

  private async waitForBatches(): Promise<void> {
    await this.inFlight.waitForAll();
    if (this.failure !== undefined) throw this.failure;
  }

  private async restoreFile(
    lines: Iterable<BackupLine>,
    isLatest: (line: BackupLine) => boolean = () => true,
  ): Promise<void> {
    const batchByBucket = new Map<number, KeyBatch>();
    const nowMs = this.deps.clock.wallMs();
    for (const line of lines) {
      const { bucket } = line;
      const key =
        this.targetBucketNames.has(bucket) && isLatest(line) ? restoredKey(line, this.floor, nowMs) : undefined;
      if (key === undefined) continue;
      const batch = batchByBucket.get(bucket) ?? { keys: [], bytes: 0 };
      batchByBucket.set(bucket, batch);
      batch.keys.push(key);
      batch.bytes += key.key.length;
      for (const { value } of key.versions) batch.bytes += value.length;
      if (batch.keys.length < keysPerBatch && batch.bytes < bytesPerBatch) continue;
      batchByBucket.delete(bucket);
      await this.enqueueBatch(bucket, batch);
    }
    for (const [bucket, batch] of batchByBucket) await this.enqueueBatch(bucket, batch);
  }

  /** Sends a batch. Waits for a free slot among the batches in flight, but not for the response. */
  private async enqueueBatch(bucket: number, { keys, bytes }: KeyBatch): Promise<void> {
    await this.debtThrottle.acquire(bytes);
    while (this.inFlight.isFull) await this.inFlight.waitForAny();
    if (this.deps.signal.aborted) throw new RingraftError('CLOSED', 'interrupted');
    if (this.failure !== undefined) throw this.failure;
    const pendingSend = this.restoreBatch(this.targetBucketNames.get(bucket) as string, keys).then(
      (leasedKeysSkipped) => {
        this.restoredKeyCounts.set(bucket, (this.restoredKeyCounts.get(bucket) ?? 0) + keys.length - leasedKeysSkipped);
        this.leasedKeysSkipped.set(bucket, (this.leasedKeysSkipped.get(bucket) ?? 0) + leasedKeysSkipped);
      },
      (error: unknown) => {
        this.failure ??= error;
      },
    );
    this.inFlight.add(pendingSend);
  }

  /** Returns the number of keys that were left out because their lease ended before they were written. */
  private async restoreBatch(targetBucket: string, keys: readonly RestoredKey[]): Promise<number> {
    const outcomes = await this.deps.client.restoreMany(targetBucket, keys, writeTimeoutMs);
    for (const outcome of outcomes) {
      if (!outcome.ok && !isRingraftError(outcome.error, 'LEASE_OVER')) throw outcome.error;
    }
    return outcomes.filter(({ ok }) => !ok).length;
  }

  /** Grants each lease again with its full TTL, and then restores the keys attached to it. */
  async restoreLeases(): Promise<void> {
    const layer = this.chain.newestLayer;
    const bucketsWithTtl = new Set<number>(layer.manifest.buckets.filter(({ ttlMs }) => ttlMs > 0).map(({ id }) => id));
    const withoutBucketTtl = (line: BackupLine): BackupLine => {
      const { expiresAtMs: _, ...lineWithoutExpiry } = line;
      return bucketsWithTtl.has(line.bucket) && line.isOwnExpiry !== true ? lineWithoutExpiry : line;
    };
    for (const file of filesWith(layer.manifest, 'leases', this.bucketIds)) {
      const lines = Array.from(await readLines(layer, file), withoutBucketTtl);
      for (const line of lines) {
        const targetBucket = this.targetBucketNames.get(line.bucket);
        const name = leaseIn(line);
        if (line.ttlMs === undefined || name === undefined || targetBucket === undefined) continue;
        await this.deps.client.grant(targetBucket, name, line.ttlMs, { timeoutMs: writeTimeoutMs });
      }
      await this.restoreFile(lines);
      await this.waitForBatches();
      this.deps.onFile(file);
    }
  }
}
