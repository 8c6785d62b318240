/** Two shards in memory that respond to the requests of a backup, so that the real `createBackup` and `ContinuousArchive` run without nodes. */

import { type Clock, newestFeatureLevel, nodeId, seededRandom, shardId } from '../../../../src/base/index.js';
import { initHash, ringHash } from '../../../../src/protocol/ring/index.js';
import type { BackupAnswer, BackupRequest, ClusterMap, MapBucket } from '../../../../src/protocol/wire/index.js';
import { type ArchiveDeps, ContinuousArchive } from '../../../../src/tools/backup/archive/continuous-archive.js';
import type { CreateDeps } from '../../../../src/tools/backup/create/create.js';
import { latestKeyLines, verifyRequiredFiles } from '../../../../src/tools/backup/data-files/read-lines.js';
import { type BackupChain, createBackup, type Manifest } from '../../../../src/tools/backup/index.js';
import type { Storage } from '../../../../src/tools/backup-targets/index.js';
import { aClusterMap, aMapShard } from '../../../support/builders/maps.js';
import { stubClient } from '../../../support/fakes/stubs.js';

await initHash();
const half = 2 ** 31;
const node = nodeId('n1');
const shards = [1, 2].map((id) => aMapShard({ id: shardId(id), arcStart: (id - 1) * half, arcEnd: id * half }, [node]));
const map = aClusterMap([node], shards, { level: newestFeatureLevel });
/** Heartbeats have this interval, and never fire here. */
const neverMs = 3000;

/** A missing `value` is a removal. */
type Write = { readonly value?: string; readonly revision: number };
type Writes = ReadonlyMap<string, Write>;

export const shardOf = (key: string): number => (ringHash(Buffer.from(key)) < half ? 1 : 2);

const liveIn = (writes: Writes): readonly string[] =>
  [...writes].flatMap(([key, { value }]) => (value === undefined ? [] : [`${key}=${value}`])).sort();

/** What a restore of the chain would write. Rejects if the restore's file check does. */
export async function restoredFrom(chain: BackupChain): Promise<readonly string[]> {
  await verifyRequiredFiles(chain, new Set([1]), () => {});
  const pairs: string[] = [];
  for await (const lines of latestKeyLines(chain, 1, () => {}))
    for (const { key, value } of lines) pairs.push(`${key}=${value}`);
  return pairs.sort();
}

export class ScriptedCluster {
  private readonly writes = new Map<string, Write>();
  private readonly cuts = new Map<string, { writes: Writes; revision: number; knownTo: Set<number> }>();
  private readonly random = seededRandom(1);
  private revision = 0;
  private nowMs = Date.parse('2026-12-18T10:00:00Z');
  /** Above 0 if the cluster map comes from a forced recovery. */
  generation = 0;
  /** Without an id, the backups are like those of release 0.3. */
  clusterId: string | undefined;
  foundedAtMs: number | undefined;
  /** Buckets without keys, beside `default`. */
  moreBuckets: readonly MapBucket[] = [];
  /** Runs before each piece of a copy is served. */
  onRead: () => Promise<void> = async () => {};

  /** A short pause returns at once and advances the time. */
  readonly clock: Clock = {
    nowMs: () => this.nowMs,
    wallMs: () => this.nowMs,
    defer: (action) => void setImmediate(action),
    after: (delayMs, action) => {
      if (delayMs >= neverMs) return { cancel() {} };
      const timer = setImmediate(() => {
        this.nowMs += delayMs;
        action();
      });
      return { cancel: () => clearImmediate(timer) };
    },
  };

  private get map() {
    const { generation, clusterId } = this;
    return {
      ...map,
      replication: 3,
      foundedAtMs: this.foundedAtMs,
      buckets: [...map.buckets, ...this.moreBuckets],
      ...(generation > 0 && { recovery: { generation } }),
      ...(clusterId !== undefined && { lineage: { cluster: clusterId, buckets: {}, removed: [] } }),
    } as ClusterMap;
  }

  readonly client = stubClient({
    map: async () => ({ map: this.map, leaders: [] }),
    admin: { manage: async () => ({ map: this.map }), askForBackup: (_node, request) => this.respond(request) },
  });

  get cutCount(): number {
    return this.cuts.size;
  }

  get pairs(): readonly string[] {
    return liveIn(this.writes);
  }

  pairsAt({ cut = '' }: Manifest): readonly string[] | undefined {
    const writes = this.cuts.get(cut)?.writes;
    return writes && liveIn(writes);
  }

  write(key: string, value?: string): void {
    this.writes.set(key, { ...(value !== undefined && { value }), revision: ++this.revision });
  }

  /** Simulates a forced recovery: the keys vanish without a record, the shard forgets its cuts, and revisions jump. */
  recover(shard: number, lostKeys: readonly string[]): void {
    for (const key of lostKeys) if (shardOf(key) === shard) this.writes.delete(key);
    for (const { knownTo } of this.cuts.values()) knownTo.delete(shard);
    this.revision += 2 ** 32;
  }

  /** Loses all data, and continues as a new cluster of the same name. */
  replace(clusterId: string | undefined, revision = 0): void {
    this.clusterId = clusterId;
    this.revision = revision;
    this.writes.clear();
    for (const { knownTo } of this.cuts.values()) knownTo.clear();
  }

  skip(durationMs: number): void {
    this.nowMs += durationMs;
  }

  private partsFor(store: Storage, signal = new AbortController().signal) {
    this.skip(2000);
    return { client: this.client, clock: this.clock, random: this.random, cluster: 'test', signal, store };
  }

  create(store: Storage, options: Partial<CreateDeps> = {}): Promise<Manifest> {
    return createBackup({ ...this.partsFor(store), onProgress() {}, ...options });
  }

  /**
   * Runs an archive for `points` points. `afterPoint` receives the count so far, and ends before the next point is
   * checked and taken.
   */
  async archive(
    store: Storage,
    points: number,
    afterPoint: (count: number) => unknown = () => {},
    options: Partial<ArchiveDeps> = {},
  ): Promise<{ backups: readonly Manifest[]; troubles: readonly string[] }> {
    const ending = new AbortController();
    const backups: Manifest[] = [];
    const troubles: string[] = [];
    let count = 0;
    await new ContinuousArchive({
      ...this.partsFor(store, ending.signal),
      intervalMs: 1000,
      backupIntervalMs: Number.POSITIVE_INFINITY,
      // Memory storages settle within one turn of the event loop, and the archive pauses for one.
      onPoint: () => void (++count === points ? ending.abort() : afterPoint(count)),
      onBackup: (manifest) => void backups.push(manifest),
      onRetryableError({ message }) {
        if (troubles.push(message) > 10) throw new Error(`the archive does not go on: ${message}`);
      },
      ...options,
    }).run();
    return { backups, troubles };
  }

  private async respond(request: BackupRequest): Promise<BackupAnswer> {
    const index = this.cuts.size;
    const held = shards.map(({ id }) => ({ shardId: id, term: 1 }));
    if (request.op === 'hold') return { held };
    if (request.op === 'cut') {
      this.cuts.set(request.cut, { writes: new Map(this.writes), revision: this.revision, knownTo: new Set([1, 2]) });
      return { cut: held.map((shard) => ({ ...shard, index, nodeId: node })) };
    }
    if (request.op === 'copyPart') return this.piece(request);
    if (request.op === 'mergedKeys') return { piece: { records: 0 }, lines: Buffer.alloc(0) };
    if (request.op !== 'copies') return { done: true };
    const cut = this.cuts.get(request.cut);
    const base = this.cuts.get(request.base ?? '');
    const metadata = { index: [...this.cuts.keys()].indexOf(request.cut), revision: cut?.revision ?? 0, timeMs: 0 };
    const copies = held.map((shard) => ({
      ...shard,
      ...metadata,
      ...(base?.knownTo.has(shard.shardId) && { since: base.revision }),
    }));
    return { copies: cut === undefined ? [] : copies };
  }

  private async piece({
    cut,
    shardId: shard,
    part,
    since = 0,
  }: BackupRequest & { op: 'copyPart' }): Promise<BackupAnswer> {
    await this.onRead();
    const lines = [...(this.cuts.get(cut)?.writes ?? [])]
      .filter(([key, { revision }]) => shardOf(key) === shard && revision > since)
      .filter(([, { value }]) => part === (value === undefined ? 'gone' : 'keys'))
      .map(([key, write]) => `${JSON.stringify({ bucket: 1, key, ...(part === 'gone' ? { gone: true } : write) })}\n`);
    return { piece: { records: lines.length }, lines: Buffer.from(lines.join('')) };
  }
}
