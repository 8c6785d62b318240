/** Scans a bucket in key order, over all shards that may hold keys of the range. */
import {
  checkedOptions,
  isNodeId,
  type NodeId,
  orderedPrefix,
  RingraftError,
  type Runtime,
  toStoredKey,
  userKeyOf,
} from '../../base/index.js';
import type { CaptureMode, RingRange, ScanItem, ScanOptions } from '../../protocol/calls/index.js';
import {
  abortSignalOf,
  CallDeadline,
  checkSnapshotLevel,
  commonRingKey,
  copyCheckedRangeOptions,
  inBulk,
  inSnapshot,
  isBucketGone,
  onPassed,
  replicaScanOptions,
  type ScanBounds,
  scanBounds,
  scanFilter,
  scanLimit,
  scanOptions,
  startEagerly,
  timeLeft,
  toScanItem,
  toStoredBounds,
  unsupportedConsistencyError,
  withSizes,
} from '../../protocol/calls/index.js';
import { ringHash } from '../../protocol/ring/index.js';
import type { Inbox } from '../../protocol/transport/index.js';
import { ConsistencyLevel, type IndexQuery, type MapBucket, type ScanPair } from '../../protocol/wire/index.js';
import type { CallReporter } from '../call-reporter.js';
import type { BucketNames } from '../cluster-map/bucket-names.js';
import type { RoutingTable } from '../cluster-map/routing-table.js';
import type { LinkBacklog } from '../links/link-backlog.js';
import type { NodeReachability } from '../links/node-reachability.js';
import { maxPageItems, mergedScan } from './merged-scan.js';
import { ScanProgress } from './scan-progress.js';
import { type Snapshots, snapshotUnsupportedError } from './snapshots.js';

const pageBytes = 256 * 1024;
/** The share of the timeout in which a refused snapshot is retried. The rest is for the last attempt and the first page. */
const snapshotRetryFraction = 0.8;

export type BucketScansDeps = Pick<Runtime, 'clock' | 'random'> & {
  readonly cluster: string;
  readonly inbox: Inbox;
  readonly backlog: LinkBacklog;
  readonly capture: CaptureMode;
  readonly routes: RoutingTable;
  readonly reachability: NodeReachability;
  readonly buckets: BucketNames;
  readonly snapshots: Snapshots;
  /** The default timeout of a scan. */
  readonly timeoutMs: number;
  readonly checkOpen: () => void;
  readonly onMapDoubted: () => void;
  readonly reporter: CallReporter | undefined;
};

/** Selects one node's replicas of the shards that start within these ring ranges. */
type ReplicaSelection = { readonly nodeId: NodeId; readonly ranges: readonly RingRange[] };

const startsInRanges = ({ arcStart }: RingRange, ranges: readonly RingRange[]): boolean =>
  ranges.some((range) => arcStart >= range.arcStart && arcStart < range.arcEnd);

const isLevelUnsupported = ({ merging }: MapBucket, { consistency }: ScanOptions): boolean =>
  merging !== undefined && consistency != null && consistency !== 'one';

/** The options of a scan whose first page gets the time that the steps before it have left. */
export const withFirstPageBy = <Options extends ScanOptions>(deadline: CallDeadline, options: Options): Options => ({
  ...options,
  timeoutMs: deadline.nextStepMs(),
  stallTimeoutMs: options.stallTimeoutMs ?? deadline.timeoutMs,
});

export class BucketScans {
  constructor(private readonly deps: BucketScansDeps) {}

  scan(bucket: string, options: ScanOptions): AsyncGenerator<ScanItem> {
    return startEagerly(() => this.scanItems(bucket, copyCheckedRangeOptions(options, scanOptions, this.deps.capture)));
  }

  /** The deadline of the first page, and of all look-ups before it. */
  startDeadline(options: Pick<ScanOptions, 'timeoutMs'>): CallDeadline {
    return CallDeadline.withSignal(this.deps.clock, options.timeoutMs ?? this.deps.timeoutMs, abortSignalOf(options));
  }

  private async *scanItems(bucket: string, options: ScanOptions): AsyncGenerator<ScanItem> {
    const { buckets, checkOpen, reporter } = this.deps;
    checkOpen();
    reporter?.onRangeRead();
    try {
      const deadline = this.startDeadline(options);
      const bounds = scanBounds(options);
      const limit = scanLimit(options);
      const isEmpty = bounds === undefined || limit === 0;
      if (options.snapshot === true) checkSnapshotLevel(options);
      const isSnapshotUnsupported = ({ merging }: MapBucket): boolean =>
        merging !== undefined && options.snapshot === true;
      const cachedBucket = buckets.known(bucket);
      // A scan that is empty or refused by the client reaches no node, so no node would report that the bucket is gone.
      if (
        cachedBucket !== undefined &&
        (isLevelUnsupported(cachedBucket, options) || isSnapshotUnsupported(cachedBucket))
      )
        await buckets.confirm(deadline.nextStepMs);
      else if (cachedBucket !== undefined && isEmpty) await buckets.renew(deadline.nextStepMs);
      const mapBucket = await buckets.find(bucket, undefined, deadline.nextStepMs);
      if (isSnapshotUnsupported(mapBucket)) throw snapshotUnsupportedError(mapBucket);
      if (isEmpty) return;
      let hasYielded = false;
      const convert = (pair: ScanPair): ScanItem => {
        hasYielded = true;
        return toScanItem(pair);
      };
      const read = (
        source: MapBucket,
        effectiveOptions = withFirstPageBy(deadline, options),
      ): AsyncGenerator<ScanItem> =>
        effectiveOptions.snapshot === true && effectiveOptions[inSnapshot] === undefined
          ? this.scanInNewSnapshot(source, effectiveOptions, (snapshotOptions) => read(source, snapshotOptions))
          : this.read(source, bounds, limit, effectiveOptions, convert);
      try {
        yield* read(mapBucket);
      } catch (error) {
        if (hasYielded) throw error;
        if (!isBucketGone(error)) deadline.rethrowWithCallTimeout(error);
        const successor = await buckets.after(mapBucket, deadline.nextStepMs);
        if (successor === undefined) throw error;
        yield* read(successor);
      }
    } catch (error) {
      reporter?.onError(error);
      throw error;
    }
  }

  /** Taking the snapshot counts towards the timeout of the first page. */
  private async *scanInNewSnapshot(
    bucket: MapBucket,
    options: ScanOptions,
    read: (options: ScanOptions) => AsyncGenerator<ScanItem>,
  ): AsyncGenerator<ScanItem> {
    const { clock, snapshots } = this.deps;
    const timeoutMs = options.timeoutMs ?? this.deps.timeoutMs;
    const deadlineMs = clock.nowMs() + timeoutMs;
    const remainingMs = (): number => Math.min(deadlineMs - clock.nowMs(), options[timeLeft]?.() ?? timeoutMs);
    const snapshot = await snapshots.takeIn(bucket, {
      leftMs: remainingMs,
      retryForMs: snapshotRetryFraction * timeoutMs,
    });
    const timeouts = {
      timeoutMs: Math.max(1, Math.ceil(remainingMs())),
      stallTimeoutMs: options.stallTimeoutMs ?? timeoutMs,
    };
    yield* snapshots.open.read(
      () => read({ ...options, ...timeouts, [inSnapshot]: snapshot }),
      snapshot.tell,
      abortSignalOf(options),
    );
  }

  /**
   * Scans the shards in `ranges` at level `one`, on this node only. NO_LEADER or TIMEOUT if it does not serve one of
   * them.
   */
  scanReplicas(
    bucket: string,
    nodeId: string,
    ranges: readonly RingRange[],
    options: Omit<ScanOptions, 'consistency' | 'available'> = {},
  ): AsyncIterable<ScanItem> {
    return startEagerly(() => {
      const copiedRanges = ranges.map(({ arcStart, arcEnd }) => ({ arcStart, arcEnd }));
      return this.itemsOfReplicas(bucket, nodeId, copiedRanges, copyCheckedRangeOptions(options, replicaScanOptions));
    });
  }

  private async *itemsOfReplicas(bucket: string, nodeId: string, ranges: readonly RingRange[], options: ScanOptions) {
    if (!isNodeId(nodeId)) throw new RingraftError('BAD_REQUEST', `invalid node id ${JSON.stringify(nodeId)}`);
    this.deps.checkOpen();
    const deadline = this.startDeadline(options);
    const bounds = scanBounds(options);
    const mapBucket = await this.deps.buckets.find(bucket, undefined, deadline.nextStepMs);
    if (bounds === undefined) return;
    const levelOneOptions = { ...withFirstPageBy(deadline, options), consistency: 'one' } as const;
    yield* this.read(mapBucket, bounds, scanLimit(options), levelOneOptions, toScanItem, undefined, { nodeId, ranges });
  }

  async count(bucket: string, options: Omit<ScanOptions, 'keysOnly'>): Promise<number> {
    const validOptions = checkedOptions(options, scanOptions);
    let keyCount = 0;
    for await (const _ of this.scan(bucket, { ...validOptions, keysOnly: true })) keyCount++;
    return keyCount;
  }

  /** With an `index` query, the bounds and the keys of the returned pairs are index positions. */
  read<T>(
    bucket: MapBucket,
    requestedBounds: ScanBounds,
    limit: number,
    options: ScanOptions,
    convert: (pair: ScanPair) => T,
    index?: IndexQuery,
    replicas?: ReplicaSelection,
  ): AsyncGenerator<T> {
    const { cluster, inbox, routes, reachability, clock, random, onMapDoubted } = this.deps;
    const { id: bucketId, defaultLevel, mode, merging, ringTag } = bucket;
    const bounds = index === undefined ? toStoredBounds(bucket, requestedBounds) : requestedBounds;
    const query = index && { ...index, prefix: toStoredKey(bucket, index.prefix) };
    const onProgress = options[onPassed];
    const { consistency } = options;
    if (consistency != null && isLevelUnsupported(bucket, options))
      throw unsupportedConsistencyError(bucket, consistency);
    const snapshot = options[inSnapshot];
    // A leaderless bucket has no leader to ask, so it is always scanned at level `one`.
    const isLevelOne = snapshot === undefined && (merging !== undefined || (consistency ?? defaultLevel) === 'one');
    const isAvailable = snapshot === undefined && (options.available ?? mode === 'available');
    const { onLevel = () => {} } = options;
    const timeoutMs = options.timeoutMs ?? this.deps.timeoutMs;
    const stallTimeoutMs = options.stallTimeoutMs ?? timeoutMs;
    // A mirror may lag behind its source, as a single replica may behind its leader.
    onLevel(isLevelOne || bucket.mirror !== undefined ? 'one' : 'linearizable');
    // Index positions do not show where the keys are on the ring.
    const ringKey =
      query === undefined ? commonRingKey(bounds) : ringTag === undefined ? undefined : orderedPrefix(ringTag);
    const isLeaderless = merging !== undefined;
    const candidateShards = ringKey === undefined ? routes.shards : [routes.routeAt(ringHash(ringKey))];
    const shards =
      replicas === undefined
        ? candidateShards
        : candidateShards.filter((route) => startsInRanges(route, replicas.ranges));
    if (isLevelOne) reachability.markOverdueUnreachable(clock.nowMs());
    return mergedScan(
      {
        cluster,
        bucketId,
        isLeaderless,
        shards,
        node: replicas && routes.link(replicas.nodeId),
        snapshot,
        query,
        filter: scanFilter(options)?.text,
        keysOnly: options.keysOnly ?? false,
        reverse: options.reverse ?? false,
        withOver: options.withOver ?? false,
        withMemberExpiries: isLeaderless && options.withExpiry === true,
        withSizes: options[withSizes] === true,
        hidesLockKeys: replicas === undefined,
        pageItems: Math.min(limit, maxPageItems),
        pageBytes,
        isBulk: options[inBulk] === true,
        progress: new ScanProgress(clock, { timeoutMs, stallTimeoutMs, remainingMs: options[timeLeft] }),
        inbox,
        backlog: this.deps.backlog,
        routes,
        reachability,
        clock,
        random,
        onMapDoubted,
        onProgress: onProgress && query === undefined ? (key) => onProgress(userKeyOf(key)) : onProgress,
        checkHistory: () => this.deps.buckets.checkHistory(bucket),
        level: isLevelOne ? ConsistencyLevel.One : ConsistencyLevel.Default,
        onFallback: isAvailable ? () => onLevel('one') : undefined,
      },
      bounds,
      limit,
      convert,
    );
  }
}
