/** Scans a bucket in key order, over all shards that may hold keys of the range. */
import {
  type Clock,
  checkedOptions,
  isNodeId,
  type NodeId,
  orderedPrefix,
  type Random,
  RingraftError,
  storedKeyIn,
  supports,
  userKeyOf,
} from '../../base/index.js';
import { ringHash } from '../../protocol/ring/index.js';
import type { Inbox } from '../../protocol/transport/index.js';
import {
  ConsistencyLevel,
  type IndexQuery,
  levelOf,
  type MapBucket,
  type ScanPair,
  splitsLeaderless,
} from '../../protocol/wire/index.js';
import type { Capture, RingRange, RingraftClient, ScanItem, ScanOptions } from '../core/index.js';
import {
  addExpiries,
  boundsIn,
  captureRange,
  checkSnapshotLevel,
  eagerly,
  inBulk,
  inSnapshot,
  isGone,
  notOrdered,
  oneOfSamePlace,
  onPassed,
  replicaScanOptions,
  type ScanBounds,
  scanBounds,
  scanFilter,
  scanLimit,
  scanOptions,
  signalIn,
  timeLeft,
  toScanItem,
  withSizes,
} from '../core/index.js';
import type { BucketNames } from './bucket-names.js';
import { type LevelWait, lacksLevel as lacksFeature } from './feature-gates.js';
import type { LinkBacklog } from './link-backlog.js';
import type { Presence } from './presence.js';
import type { RoutingTable } from './routing-table.js';
import { mergedScan } from './scan.js';
import { ScanProgress } from './scan-progress.js';
import { noSnapshotOf, type Snapshots } from './snapshots.js';

const pageItems = 5000;
const pageBytes = 256 * 1024;
/** The share of the timeout in which a refused snapshot is retried. The rest is for the last attempt and the first page. */
const retryShare = 0.8;

export type BucketScansParts = {
  readonly cluster: string;
  readonly clock: Clock;
  readonly random: Random;
  readonly inbox: Inbox;
  readonly backlog: LinkBacklog;
  readonly capture: Capture;
  readonly routes: RoutingTable;
  readonly presence: Presence;
  readonly buckets: BucketNames;
  readonly snapshots: Snapshots;
  readonly levels: Pick<LevelWait, 'until'>;
  /** The default timeout of a scan. */
  readonly timeoutMs: number;
  readonly checkOpen: () => void;
  readonly onMapDoubted: () => void;
  readonly batch: RingraftClient['batch'];
};

/** Selects one node's replicas of the shards that start within these ring ranges. */
type Replicas = { readonly nodeId: NodeId; readonly ranges: readonly RingRange[] };

const beginsIn = ({ arcStart }: RingRange, ranges: readonly RingRange[]): boolean =>
  ranges.some((range) => arcStart >= range.arcStart && arcStart < range.arcEnd);

const lacksLevel = ({ merging }: MapBucket, { consistency }: ScanOptions): boolean =>
  merging !== undefined && consistency != null && consistency !== 'one';

export class BucketScans {
  constructor(private readonly parts: BucketScansParts) {}

  scan(bucket: string, options: ScanOptions): AsyncGenerator<ScanItem> {
    return eagerly(() => this.items(bucket, captureRange(options, scanOptions, this.parts.capture)));
  }

  private async *items(bucket: string, options: ScanOptions): AsyncGenerator<ScanItem> {
    const { buckets, checkOpen } = this.parts;
    checkOpen();
    const bounds = scanBounds(options);
    const limit = scanLimit(options);
    const isEmpty = bounds === undefined || limit === 0;
    if (options.snapshot === true) checkSnapshotLevel(options);
    const lacksSnapshot = ({ merging }: MapBucket): boolean => merging !== undefined && options.snapshot === true;
    if (options.filter !== undefined) await this.untilFiltering(options);
    const known = buckets.known(bucket);
    // A scan that is empty or refused by the client reaches no node, so no node would report that the bucket is gone.
    if (known !== undefined && (isEmpty || lacksLevel(known, options) || lacksSnapshot(known))) await buckets.renew();
    const found = await buckets.find(bucket);
    if (lacksSnapshot(found)) throw noSnapshotOf(found);
    if (isEmpty) return;
    let hasBegun = false;
    const show = (pair: ScanPair): ScanItem => {
      hasBegun = true;
      return toScanItem(pair);
    };
    const read = (from: MapBucket, given = options): AsyncGenerator<ScanItem> =>
      given.snapshot === true && given[inSnapshot] === undefined
        ? this.inNewSnapshot(from, given, (taken) => read(from, taken))
        : this.read(from, bounds, limit, given, show);
    try {
      yield* read(found);
    } catch (error) {
      const next = hasBegun || !isGone(error) ? undefined : await buckets.after(found);
      if (next === undefined) throw error;
      yield* read(next);
    }
  }

  /** Taking the snapshot counts towards the timeout of the first page. */
  private async *inNewSnapshot(
    bucket: MapBucket,
    options: ScanOptions,
    read: (options: ScanOptions) => AsyncGenerator<ScanItem>,
  ): AsyncGenerator<ScanItem> {
    const { clock, snapshots } = this.parts;
    const timeoutMs = options.timeoutMs ?? this.parts.timeoutMs;
    const untilMs = clock.nowMs() + timeoutMs;
    const leftMs = (): number => Math.min(untilMs - clock.nowMs(), options[timeLeft]?.() ?? timeoutMs);
    const snapshot = await snapshots.takeIn(bucket, { leftMs, retryForMs: retryShare * timeoutMs });
    const times = { timeoutMs: Math.max(1, Math.ceil(leftMs())), stallTimeoutMs: options.stallTimeoutMs ?? timeoutMs };
    yield* snapshots.open.read(
      () => read({ ...options, ...times, [inSnapshot]: snapshot }),
      snapshot.tell,
      signalIn(options),
    );
  }

  scanReplicas(...[bucket, nodeId, ranges, options = {}]: Parameters<RingraftClient['scanReplicas']>) {
    return eagerly(() => {
      const own = ranges.map(({ arcStart, arcEnd }) => ({ arcStart, arcEnd }));
      return this.itemsOfReplicas(bucket, nodeId, own, captureRange(options, replicaScanOptions));
    });
  }

  private async *itemsOfReplicas(bucket: string, nodeId: string, ranges: readonly RingRange[], options: ScanOptions) {
    if (!isNodeId(nodeId)) throw new RingraftError('BAD_REQUEST', `invalid node id ${JSON.stringify(nodeId)}`);
    this.parts.checkOpen();
    const bounds = scanBounds(options);
    if (options.filter !== undefined) await this.untilFiltering(options);
    const found = await this.parts.buckets.find(bucket);
    if (bounds === undefined) return;
    const atLevelOne = { ...options, consistency: 'one' } as const;
    yield* this.read(found, bounds, scanLimit(options), atLevelOne, toScanItem, undefined, { nodeId, ranges });
  }

  /** An older node would ignore a filter, and return every key. */
  private async untilFiltering({ timeoutMs }: ScanOptions): Promise<void> {
    const { levels, routes } = this.parts;
    await levels.until('wildcardFilters', timeoutMs ?? this.parts.timeoutMs);
    const level = levelOf(routes.map);
    if (!supports(level, 'wildcardFilters')) throw lacksFeature('for a filter', 'wildcardFilters', level);
  }

  async count(bucket: string, options: Omit<ScanOptions, 'keysOnly'>): Promise<number> {
    const asked = checkedOptions(options, scanOptions);
    let keys = 0;
    for await (const _ of this.scan(bucket, { ...asked, keysOnly: true })) keys++;
    return keys;
  }

  /** With an `index` query, the bounds and the keys of the returned pairs are index positions. */
  read<T>(
    bucket: MapBucket,
    asked: ScanBounds,
    limit: number,
    options: ScanOptions,
    show: (pair: ScanPair) => T,
    index?: IndexQuery,
    replicas?: Replicas,
  ): AsyncGenerator<T> {
    const { cluster, inbox, routes, presence, clock, random, onMapDoubted, batch } = this.parts;
    const { id: bucketId, name, defaultLevel, mode, merging, ringTag } = bucket;
    const bounds = index === undefined ? boundsIn(bucket, asked) : asked;
    const query = index && { ...index, prefix: storedKeyIn(bucket, index.prefix) };
    const passed = options[onPassed];
    const { consistency } = options;
    if (consistency != null && lacksLevel(bucket, options)) throw notOrdered(bucket, consistency);
    const snapshot = options[inSnapshot];
    // A leaderless bucket has no leader to ask, so it is always scanned at level `one`.
    const isOne = snapshot === undefined && (merging !== undefined || (consistency ?? defaultLevel) === 'one');
    const isAvailable = snapshot === undefined && (options.available ?? mode === 'available');
    const { onLevel = () => {} } = options;
    const timeoutMs = options.timeoutMs ?? this.parts.timeoutMs;
    const stallTimeoutMs = options.stallTimeoutMs ?? timeoutMs;
    onLevel(isOne ? 'one' : 'linearizable');
    // Index positions do not show where the keys are on the ring.
    const place =
      query === undefined ? oneOfSamePlace(bounds) : ringTag === undefined ? undefined : orderedPrefix(ringTag);
    const isMerging = merging !== undefined;
    const ignoresSplits = isMerging && !splitsLeaderless(routes.map);
    const allRoutes = ignoresSplits ? routes.foundingShards : routes.shards;
    const routeAt = (position: number) => (ignoresSplits ? routes.foundingRouteAt(position) : routes.routeAt(position));
    const possible = place === undefined ? allRoutes : [routeAt(ringHash(place))];
    const shards = replicas === undefined ? possible : possible.filter((route) => beginsIn(route, replicas.ranges));
    if (isOne) presence.avoidOverdue(clock.nowMs());
    return mergedScan(
      {
        cluster,
        bucketId,
        isMerging,
        ignoresSplits,
        shards,
        node: replicas && routes.link(replicas.nodeId),
        snapshot,
        query,
        filter: scanFilter(options)?.text,
        keysOnly: options.keysOnly ?? false,
        reverse: options.reverse ?? false,
        withOver: options.withOver ?? false,
        withMemberExpiries: isMerging && options.withExpiry === true,
        withSizes: options[withSizes] === true,
        pageItems: Math.min(limit, pageItems),
        pageBytes,
        isBulk: options[inBulk] === true && supports(levelOf(routes.map), 'bulkScans'),
        progress: new ScanProgress(clock, { timeoutMs, stallTimeoutMs, leftMs: options[timeLeft] }),
        inbox,
        backlog: this.parts.backlog,
        routes,
        presence,
        clock,
        random,
        onMapDoubted,
        onPassed: passed && query === undefined ? (key) => passed(userKeyOf(key)) : passed,
        checkHistory: () => this.parts.buckets.checkHistory(bucket),
        addExpiries:
          options.withExpiry === true
            ? (pairs) => addExpiries((asked) => batch(name, asked), pairs, options)
            : undefined,
        level: isOne ? ConsistencyLevel.One : ConsistencyLevel.Default,
        onWeaker: isAvailable ? () => onLevel('one') : undefined,
      },
      bounds,
      limit,
      show,
    );
  }
}
