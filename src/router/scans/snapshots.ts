/** Takes, renews and releases the snapshots that scans read. */
import {
  Backoff,
  type Clock,
  isRingraftError,
  type NodeId,
  orderedPrefix,
  pause,
  type Random,
  RingraftError,
  randomId,
} from '../../base/index.js';
import { OpenSnapshots, renewOrReleaseTimeoutMs } from '../../protocol/calls/index.js';
import { ringHash } from '../../protocol/ring/index.js';
import { type MapBucket, nodesOfSnapshot, type ScanSnapshotNotice } from '../../protocol/wire/index.js';
import type { BucketNames } from '../cluster-map/bucket-names.js';
import type { RoutingTable } from '../cluster-map/routing-table.js';
import { type AskNode, SnapshotAttempt } from './snapshot-attempt.js';

const backoff = new Backoff(10, 400);

type SnapshotsParts = {
  readonly clock: Clock;
  readonly random: Random;
  readonly routes: RoutingTable;
  readonly buckets: BucketNames;
  readonly ask: AskNode;
  readonly onMapDoubted: () => void;
};

type Snapshot = {
  readonly id: string;
  readonly nodes: readonly NodeId[];
  /** Tells all nodes of the snapshot. Rejects with the first error, once all have responded or timed out. */
  readonly tell: (notice: ScanSnapshotNotice) => Promise<void>;
};

type SnapshotTimes = {
  /** The time until the caller's deadline. */
  readonly leftMs: () => number;
  /** No further attempt begins after this time. */
  readonly retryForMs: number;
};

export const snapshotUnsupportedError = ({ name }: MapBucket): RingraftError =>
  new RingraftError('BAD_REQUEST', `bucket ${name} is leaderless, and leaderless buckets do not support snapshots`, {
    fields: { option: 'snapshot' },
  });

export class Snapshots {
  /** The snapshots that this client's own scans are reading. */
  readonly open: OpenSnapshots;

  constructor(private readonly deps: SnapshotsParts) {
    this.open = new OpenSnapshots(deps.clock);
  }

  /** The caller must release the snapshot. */
  async take(name: string, times: SnapshotTimes): Promise<Snapshot> {
    const { buckets } = this.deps;
    const bucket = await this.find(name);
    return this.takeIn(bucket, times).catch((error: unknown) =>
      buckets.again(bucket, error, (successor) => this.takeIn(successor, times)),
    );
  }

  private async find(name: string): Promise<MapBucket> {
    const { buckets } = this.deps;
    // A refusal reaches no node, so no node would report that the name belongs to another bucket by now.
    if (buckets.known(name)?.merging !== undefined) await buckets.confirm();
    return buckets.find(name);
  }

  async takeIn(bucket: MapBucket, { leftMs: remainingMs, retryForMs }: SnapshotTimes): Promise<Snapshot> {
    const { clock, random, routes, buckets, ask: sendRequest, onMapDoubted } = this.deps;
    if (bucket.merging !== undefined) throw snapshotUnsupportedError(bucket);
    const retryUntilMs = clock.nowMs() + retryForMs;
    const position = bucket.ringTag === undefined ? undefined : ringHash(orderedPrefix(bucket.ringTag));
    for (let attemptCount = 0; ; attemptCount++) {
      buckets.checkHistory(bucket);
      const deps = { sendRequest, map: routes.map, bucketId: bucket.id, position, remainingMs };
      try {
        const attempt = new SnapshotAttempt({ ...deps, randomId: randomId(random).toString('hex') });
        const id = await this.open.during(attempt.run(), () => attempt.releaseAllBut([]));
        return this.snapshotOf(bucket, id, nodesOfSnapshot(id) as readonly NodeId[]);
      } catch (error) {
        if (!isRingraftError(error) || !error.mayRetry) throw error;
        onMapDoubted();
        const delayMs = backoff.equalJitterMs(random, attemptCount);
        if (error.code === 'DISK_FULL' || delayMs >= Math.min(retryUntilMs - clock.nowMs(), remainingMs())) {
          throw new RingraftError(error.code, `cannot take a snapshot: ${error.message}`, { cause: error });
        }
        await pause(clock, delayMs);
      }
    }
  }

  /** The snapshot with an id that a caller of the NATS API sent. The nodes check that it is one of this bucket. */
  async named(name: string, id: string): Promise<Snapshot> {
    const { routes, buckets } = this.deps;
    const nodes = nodesOfSnapshot(id);
    if (nodes === undefined)
      throw new RingraftError('BAD_REQUEST', 'invalid snapshot id; pass the id that a scan returned, unchanged');
    const areKnown = (): boolean => nodes.every((node) => routes.map.nodes.some((knownNode) => knownNode.id === node));
    if (!areKnown()) await buckets.renew();
    if (!areKnown())
      throw new RingraftError(
        'SNAPSHOT_LOST',
        'a node that held part of the snapshot is not in the cluster; start the scan again',
      );
    const bucket = await this.find(name);
    if (bucket.merging !== undefined) throw snapshotUnsupportedError(bucket);
    return this.snapshotOf(bucket, id, nodes);
  }

  private snapshotOf({ id: bucket }: MapBucket, id: string, nodes: readonly NodeId[]): Snapshot {
    const notifyNodes = async (step: ScanSnapshotNotice): Promise<void> => {
      const request = { op: 'scanSnapshot', snapshot: id, bucket, step } as const;
      const outcomes = await Promise.allSettled(
        nodes.map((node) => this.deps.ask(node, request, renewOrReleaseTimeoutMs)),
      );
      for (const outcome of outcomes) if (outcome.status === 'rejected') throw outcome.reason;
    };
    return { id, nodes, tell: notifyNodes };
  }
}
