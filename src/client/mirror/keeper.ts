/**
 * Runs the followers of a cluster's mirrors. The node that leads the shard of a mirror's status key follows its source.
 * If two nodes both believe that they lead, one gives up (`follower.ts`).
 */
import {
  type BucketId,
  type Clock,
  emptyBytes,
  formatDuration,
  type Logger,
  messageOf,
  pauseUnlessAborted,
  type Random,
  type ShardId,
  supports,
} from '../../base/index.js';
import { ringHash } from '../../protocol/ring/index.js';
import {
  type ClusterMap,
  type FollowedMirror,
  type InspectedSource,
  levelOf,
  type MapBucket,
  type Merging,
  type Mirroring,
  mirrorsBucket,
  type TakenKey,
  type VersionPage,
} from '../../protocol/wire/index.js';
import type { Watched } from '../api/index.js';
import type { RingraftClient } from '../core/index.js';
import { ClusterTarget } from './cluster-target.js';
import { Diverged, Ended, Follower, type FollowerParts, hasDiverged, Superseded } from './follower.js';
import {
  divergedWords,
  fetchMirrorStatus,
  isMirror,
  type MirroredBucket,
  otherKeyOf,
  placeKeyOf,
  statusKeyOf,
} from './metadata-keys.js';
import { OrderedFollower, Renewing } from './ordered-follower.js';
import { decodeOtherSite, type OtherSite, settledWord } from './other-sites.js';
import { type Remote, RemoteBucket } from './remote-bucket.js';
import { inheritRules, renewMirror } from './renewal.js';
import { RuleKeeper } from './rules.js';
import { SiteFollower, type SitePage } from './site-follower.js';
import { SiteTombstoneCollector } from './site-tombstone-collector.js';
import { SourceMonitor } from './source-monitor.js';
import { StatusReporter } from './status-reporter.js';

export type MirrorKeeperParts = {
  readonly clock: Clock;
  /**
   * The cluster's clock, for expiry times and for times that other nodes read. A wrong local clock would delete keys
   * from the mirror, or hide its lag.
   */
  readonly clusterClock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly nodeId: string;
  readonly client: RingraftClient;
  readonly map: () => ClusterMap;
  /** Whether this node leads the shard at this ring position. */
  readonly leadsAt: (ringPosition: number) => boolean;
  /** Connects to a source cluster. `onFailing` is called when it has not responded several times in a row. */
  readonly connect: (from: string, onFailing: (error: Error) => void) => Promise<Remote>;
  /** The operations on watch tokens that a follower needs. */
  readonly tokens: Pick<Required<FollowerParts>, 'joined' | 'greatestRevision'> & {
    readonly withoutLineage: (token: string) => string;
    readonly rewound: (token: string, revision: number) => string;
  };
  /** Reads the ordered buckets of this cluster. */
  readonly ordered: { outline(bucket: MapBucket & { readonly ringTag: number }, after: number): Promise<VersionPage> };
  /** Tombstone collection for leaderless buckets that two sites write. See `SiteTombstoneCollectorParts`. */
  readonly sites: {
    settled(signal: AbortSignal): Promise<DotsOfSite | undefined>;
    hasSeen(token: string, bucket: MapBucket, events: DotsOfSite): boolean;
    forget(bucketId: BucketId, beforeMs: number): void;
  };
};

const reconcileIntervalMs = 500;
/** The timeout for merging one group of keys from another site. */
const takeOverTimeoutMs = 10_000;
/** The pause after an error. */
const retryPauseMs = 1000;

/** The dots that the replicas of leaderless buckets have, by shard. They are opaque to this module. */
type DotsOfSite = ReadonlyMap<ShardId, object>;

/** Returns the token up to which every local node has received the other site's changes. */
type Settled = () => string | undefined;

/** One connection to a source. The signal is aborted when it ends. */
type Connection = {
  readonly remote: Remote;
  readonly monitor: SourceMonitor;
  readonly reporter: StatusReporter;
  readonly signal: AbortSignal;
};

/** Whether two sites write the bucket, or once did. Its tombstones then need `SiteTombstoneCollector`. */
const isShared = ({ merging }: MapBucket): boolean => merging?.sharedSince !== undefined;

const allOf = ({ bucket }: Mirroring): Watched => ({ bucket, prefix: emptyBytes, isExact: false, isStrict: true });

/** Identifies the work for a bucket. When it changes, the work is restarted. */
const taskOf = ({ name, mirror }: MapBucket): string => JSON.stringify([name, mirror?.from, mirror?.bucket]);

export class MirrorKeeper {
  private readonly followed = new Map<
    BucketId,
    { readonly control: AbortController; readonly end: Promise<void>; readonly task: string }
  >();
  private readonly statuses = new Set<StatusReporter>();
  private readonly stopping = new AbortController();
  private timer: { cancel(): void } | undefined;

  constructor(private readonly parts: MirrorKeeperParts) {
    this.reconcile();
  }

  /** The mirrors whose sources this node follows. */
  get status(): readonly FollowedMirror[] {
    return Array.from(this.statuses, ({ summary }) => summary);
  }

  /**
   * Describes the bucket at an address. kvctl asks a node for this, because only nodes know the names and logins of
   * remotes.
   */
  async inspect({ from, bucket }: Mirroring): Promise<InspectedSource> {
    try {
      const remote = await this.parts.connect(from, () => {});
      const source = await remote.describe(bucket, this.stopping.signal).finally(() => remote.close());
      return { source: source ?? null };
    } catch (error) {
      return { source: null, problem: messageOf(error) };
    }
  }

  private readonly reconcile = (): void => {
    const { clock, map, leadsAt } = this.parts;
    const mine = new Map(
      map()
        .buckets.filter((bucket) => !bucket.isRemoved && (isMirror(bucket) || isShared(bucket)))
        .map((bucket) => [bucket.id, bucket]),
    );
    for (const [id, bucket] of mine) if (!leadsAt(ringHash(Buffer.from(statusKeyOf(bucket))))) mine.delete(id);
    for (const [id, { control, task }] of this.followed) {
      const bucket = mine.get(id);
      if (bucket === undefined || taskOf(bucket) !== task) control.abort();
    }
    for (const [id, bucket] of mine) {
      if (this.followed.has(id)) continue;
      const control = new AbortController();
      const end = this.keep(bucket, control.signal).finally(() => this.followed.delete(id));
      this.followed.set(id, { control, end, task: taskOf(bucket) });
    }
    this.timer = clock.after(reconcileIntervalMs, this.reconcile);
  };

  private async keep(bucket: MapBucket, signal: AbortSignal): Promise<void> {
    const collector = isShared(bucket) ? this.tombstoneCollectorOf(bucket) : undefined;
    const isMirrored = isMirror(bucket);
    await Promise.all([
      collector?.run(signal),
      isMirrored ? this.follow(bucket, () => collector?.settled, signal) : undefined,
    ]);
  }

  private tombstoneCollectorOf(bucket: MapBucket): SiteTombstoneCollector<DotsOfSite> {
    const { clock, client, sites } = this.parts;
    const other = async (): Promise<OtherSite | undefined> => {
      const found = await client.get(mirrorsBucket, otherKeyOf(bucket));
      return found && decodeOtherSite(found.value);
    };
    return new SiteTombstoneCollector({
      clock,
      place: () => this.placeOf(bucket),
      other: isMirror(bucket) ? other : undefined,
      settled: (signal) => sites.settled(signal),
      hasSeen: (token, events) => sites.hasSeen(token, bucket, events),
      forget: (beforeMs) => sites.forget(bucket.id, beforeMs),
    });
  }

  /** The token up to which all the other site's changes have been merged. */
  private async placeOf(bucket: MapBucket): Promise<string | undefined> {
    const options = { consistency: 'linearizable', available: false } as const;
    return (await this.parts.client.get(mirrorsBucket, placeKeyOf(bucket), options))?.value.toString();
  }

  private async follow(bucket: MirroredBucket, settled: Settled, signal: AbortSignal): Promise<void> {
    const { clock, logger } = this.parts;
    logger.info({ bucket: bucket.name, from: bucket.mirror.from }, 'mirroring a bucket of another cluster');
    const reporter = new StatusReporter({ ...this.parts, clock: this.parts.clusterClock }, bucket);
    this.statuses.add(reporter);
    while (!signal.aborted) {
      try {
        await this.followOnce(bucket, reporter, settled, signal);
      } catch (error) {
        if (signal.aborted) break;
        if (!(error instanceof Superseded) || error instanceof Ended) await this.report(bucket, reporter, error);
        await pauseUnlessAborted(clock, retryPauseMs, signal);
      }
    }
    reporter.stop();
    this.statuses.delete(reporter);
  }

  private report(bucket: MirroredBucket, reporter: StatusReporter, error: unknown): Promise<void> {
    const isDiverged = error instanceof Diverged;
    const problem = isDiverged ? divergedWords(bucket) : messageOf(error);
    if (problem !== reporter.summary.problem) {
      const fields = { bucket: bucket.name, from: bucket.mirror.from, error: problem };
      this.parts.logger.warn(
        fields,
        'a mirror cannot replicate from its source, and falls behind until the error is resolved',
      );
    }
    return isDiverged ? reporter.fail(problem, true) : reporter.fail(problem);
  }

  private targetOf(bucket: MapBucket): ClusterTarget {
    const { clusterClock, client, map } = this.parts;
    return new ClusterTarget({ clock: clusterClock, client, bucket, map: map() });
  }

  private async followOnce(
    bucket: MirroredBucket,
    reporter: StatusReporter,
    settled: Settled,
    ended: AbortSignal,
  ): Promise<void> {
    const { clusterClock: clock, client, map } = this.parts;
    reporter.resume((await fetchMirrorStatus(client, bucket))?.wholeMs ?? 0);
    // Check this before connecting, so that the operator sees a divergence even while the source is unreachable.
    if (bucket.merging === undefined && (await hasDiverged(this.targetOf(bucket)))) throw new Diverged();
    reporter.endDivergence();
    if (bucket.ordered === true) await this.continueRenewal(bucket);
    const remote = await this.parts.connect(bucket.mirror.from, (error) => void reporter.fail(error.message));
    const control = new AbortController();
    const { signal } = control;
    const end = (): void => control.abort();
    ended.addEventListener('abort', end);
    try {
      ended.throwIfAborted();
      const monitor = new SourceMonitor({
        clock,
        client,
        remote,
        bucket,
        signal,
        cluster: () => map().lineage?.cluster,
      });
      await monitor.refresh();
      const connection = { remote, monitor, reporter, signal };
      const { merging } = bucket;
      const { ringTag } = bucket;
      if (ringTag !== undefined) await this.followOrdered({ ...bucket, ringTag }, connection);
      else if (merging === undefined) await this.followLeaders(bucket, connection);
      else await Promise.race([this.followSite({ ...bucket, merging }, connection, settled), monitor.run()]);
    } finally {
      ended.removeEventListener('abort', end);
      end();
      await remote.close();
    }
  }

  /**
   * Follows a leaderless bucket, which may be written locally too. Pages are merged and a missing key deletes nothing,
   * so every reset is safe to follow.
   */
  private async followSite(
    bucket: MirroredBucket & { readonly merging: Merging },
    { remote, reporter, signal }: Connection,
    settled: Settled,
  ): Promise<void> {
    const { clock, clusterClock, client, logger } = this.parts;
    const { name, mirror, merging } = bucket;
    const place = placeKeyOf(bucket);
    const follower = new SiteFollower({
      clock,
      merge: merging.kind,
      place: () => this.placeOf(bucket),
      notePlace: async (since) => void (await client.put(mirrorsBucket, place, since)),
      takeOver: async (keys) => {
        const outcomes = await client.takeOverMany(name, keys, takeOverTimeoutMs);
        return outcomes.flatMap((outcome, at) =>
          outcome.ok ? [] : [{ key: keys[at] as TakenKey, error: outcome.error }],
        );
      },
      open: (since) => {
        const reader = remote.readForSite(mirror.bucket, since, () => {
          const token = settled();
          return token && settledWord(token, clusterClock.wallMs());
        });
        // The reader timestamps pages by the local clock. Convert to the cluster clock.
        const dated = (page: SitePage) => ({ ...page, askedMs: page.askedMs + clusterClock.wallMs() - clock.wallMs() });
        return { next: () => reader.next().then(dated), close: () => reader.close() };
      },
      rest: () => pauseUnlessAborted(clock, retryPauseMs / 10, signal),
      onPage: ({ wholeMs, isCopying, changes }) => reporter.note({ wholeMs, isCopying, changes }),
      onTooLarge: (key) =>
        logger.warn(
          { bucket: name, key: key.toString() },
          'a key from the other site exceeds the message size limit and was not replicated: write the key again',
        ),
    });
    await follower.run(signal);
  }

  private open(
    watched: Watched,
    since: string | undefined,
    from: string,
    { remote, monitor, reporter }: Connection,
  ): RemoteBucket {
    const onSilence = (silentMs: number): void =>
      void reporter.fail(`${from} has not responded for ${formatDuration(silentMs)}`);
    return new RemoteBucket({
      clock: this.parts.clusterClock,
      changes: remote.read(watched, since),
      monitor,
      onSilence,
    });
  }

  /** Needs no connection to the source, because a renewal that has begun blocks a promotion. */
  private async continueRenewal(bucket: MirroredBucket): Promise<void> {
    const { progress } = await this.targetOf(bucket).progressOf(0);
    if (progress?.isEnded) return;
    if (progress?.ordered === undefined) await inheritRules(this.parts.client, bucket);
    if (progress?.ordered?.isRenewing !== true) return;
    await renewMirror(this.parts.client, bucket);
    throw new Renewing();
  }

  private async followOrdered(
    bucket: MirroredBucket & { readonly ringTag: number },
    connection: Connection,
  ): Promise<void> {
    const { clusterClock: clock, random, client, logger, tokens, ordered } = this.parts;
    const { remote, monitor, reporter, signal } = connection;
    const { mirror } = bucket;
    const rules = new RuleKeeper({ client, logger, bucket });
    const follower = new OrderedFollower({
      random,
      rewound: tokens.rewound,
      target: this.targetOf(bucket),
      open: (since) => this.open({ ...allOf(mirror), versions: 'all' }, since, mirror.from, connection),
      sourceOutline: async (after) => {
        signal.throwIfAborted();
        const reader = remote.read({ ...allOf(mirror), versions: 'outline' }, String(after));
        const close = (): void => reader.close();
        signal.addEventListener('abort', close);
        return reader.next().finally(() => {
          signal.removeEventListener('abort', close);
          close();
        });
      },
      ownOutline: (after) => ordered.outline(bucket, after),
      notOrdered: () => monitor.otherKind(),
      rest: () => pauseUnlessAborted(clock, retryPauseMs / 10, signal),
      onRules: async (reported, isEmpty) => {
        await rules.take(reported);
        // The markers of a first copy may be old, so their TTL is looked up at once.
        if (isEmpty) await rules.attempt;
      },
      onPage: (state) => reporter.note(state),
    });
    await follower.run(signal);
  }

  private async followLeaders(bucket: MirroredBucket, connection: Connection): Promise<void> {
    const { clusterClock: clock, random, client, logger, tokens, map } = this.parts;
    const { reporter, signal } = connection;
    const rules = new RuleKeeper({ client, logger, bucket });
    const follower: Follower = new Follower({
      random,
      joined: tokens.joined,
      greatestRevision: tokens.greatestRevision,
      readable: (token) => (supports(levelOf(map()), 'lineage') ? token : tokens.withoutLineage(token)),
      target: this.targetOf(bucket),
      // Only an ordered source honours `versions`, and so gives itself away before anything is copied.
      open: (since) =>
        this.open({ ...allOf(bucket.mirror), versions: 'newest' }, since, bucket.mirror.from, connection),
      rest: () => pauseUnlessAborted(clock, retryPauseMs / 10, signal),
      onRules: (reported) => rules.take(reported),
      onPage: ({ wholeMs, isCopying, changes }) => reporter.note({ wholeMs, isCopying, changes }),
    });
    await follower.run(signal);
  }

  async stop(): Promise<void> {
    this.timer?.cancel();
    this.stopping.abort();
    const all = [...this.followed.values()];
    for (const { control } of all) control.abort();
    await Promise.all(all.map(({ end }) => end));
  }
}
