/** A node's reads of one ordered bucket, served by a store in memory. It records the work that they cause. */
import { bucketId, nodeId, orderedPrefix, systemClock } from '../../../src/base/index.js';
import type { OrderedBucket } from '../../../src/node/watch/index.js';
import { LeaderResolver } from '../../../src/node/watch/leader-resolver.js';
import { OrderedReads } from '../../../src/node/watch/ordered/ordered-reads.js';
import type { ChangeFeedResponse, VersionsQuery } from '../../../src/protocol/wire/index.js';
import { formatFor } from '../../../src/storage/state-machine/formats/entry-rules.js';
import { type CommandSpec, StoreFixture, testShard } from './store-fixture.js';

const noWork = () => ({ requests: 0, versions: 0, valueBytes: 0, indexEntries: 0, indexLookups: 0, maxRunning: 0 });
const isIndexKey = (key: Buffer): boolean => key[0] === 0x6f;

export async function orderedLeader(history = 1, options?: Parameters<typeof StoreFixture.start>[0]) {
  const fixture = await StoreFixture.start(options);
  const bucket = { id: bucketId(2), name: 'b', ordered: true, ringTag: 1, ttlMs: 0, history } as OrderedBucket;
  const state = {
    work: noWork(),
    running: 0,
    wallMs: 1000,
    beforeRead: async (_: VersionsQuery): Promise<unknown> => undefined,
  };
  const pins = new Set<string>();
  const { engine } = fixture;
  const [getMany, iterate] = [engine.getMany.bind(engine), engine.iterate.bind(engine)];
  engine.getMany = (keys, ...rest) => {
    state.work.indexLookups += keys.filter(isIndexKey).length;
    getMany(keys, ...rest);
  };
  engine.iterate = (range) => {
    const iterator = iterate(range);
    const next = iterator.next.bind(iterator);
    iterator.next = (count, callback) =>
      next(count, (error, pairs) => {
        state.work.indexEntries += pairs.filter(([key]) => isIndexKey(key)).length;
        callback(error, pairs);
      });
    return iterator;
  };

  async function send(_: string, request: VersionsQuery): Promise<ChangeFeedResponse> {
    const { work } = state;
    const reader = fixture.store.versionReader;
    work.requests++;
    work.maxRunning = Math.max(work.maxRunning, ++state.running);
    await state.beforeRead(request);
    const query = { ...request, ...request.versions, isExact: request.isExact === true, maxBytes: 256 * 1024 };
    const firstHead = reader.headOf(testShard, bucket.id).revision;
    const found = reader.readFromMemory(testShard, query) ?? (await reader.readVersions(testShard, query));
    state.running--;
    if (query.pin) pins.add(query.pin);
    work.versions += found.versions.length;
    for (const { value } of found.versions) work.valueBytes += value.length;
    const header = { firstHead, shardRevision: 0, failoverNumber: 0, wallMs: state.wallMs, isDiverged: false };
    return { shards: [], notLed: [], leaders: [], versions: { ...header, ...found } };
  }

  const locations = { leaderOf: () => nodeId('n1'), replicasOf: () => [], setLeaderListener: () => {} };
  const reads = new OrderedReads({
    clock: systemClock,
    changeRequests: { send },
    leaders: new LeaderResolver(locations, systemClock, () => false),
    shardAt: () => testShard,
    checkBucketWatchable: () => {},
  } as never);

  /** Applies the command to each key. */
  const write = (keys: readonly string[], spec: Partial<CommandSpec>) =>
    fixture.apply({
      featureLevel: formatFor('versionTraits'),
      commands: keys.map((key) => ({
        bucketId: bucket.id,
        key: orderedPrefix(bucket.ringTag).toString('latin1') + key,
        maxVersions: history,
        ...spec,
      })),
    });

  return {
    bucket,
    fixture,
    reads,
    write,
    /** Whether the store still has each pin that it was ever asked for. */
    pinStates: () => [...pins].map((pin) => fixture.store.versionReader.hasPin(pin)),
    onRead(beforeRead: typeof state.beforeRead): void {
      state.beforeRead = beforeRead;
    },
    setWallMs(wallMs: number): void {
      state.wallMs = wallMs;
    },
    /** The work since the last call. */
    takeWork() {
      const { work } = state;
      state.work = noWork();
      return work;
    },
  };
}

export type OrderedLeader = Awaited<ReturnType<typeof orderedLeader>>;

export const numberedKeys = (count: number, prefix = 'k'): string[] =>
  Array.from({ length: count }, (_, at) => `${prefix}.${at}`);
