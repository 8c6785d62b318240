/**
 * Runs the followers of a cluster's mirrors. The node that leads the shard of a mirror's status key follows its source.
 * If two nodes both believe that they lead, one gives up (`follower.ts`).
 */
import {
  type BucketId,
  type Clock,
  emptyBytes,
  messageOf,
  pauseUnlessAborted,
  type Runtime,
  type ShardId,
} from '../../base/index.js';
import { formatAge } from '../../base/text/index.js';
import type { WatchedKeyRange } from '../../client/api/index.js';
import { ringHash } from '../../protocol/ring/index.js';
import {
  type ClusterMap,
  type FollowedMirror,
  type InspectedSource,
  type MapBucket,
  type Merging,
  type Mirroring,
  mirrorsBucket,
  type TakenKey,
  type VersionPage,
} from '../../protocol/wire/index.js';
import type { RouterParts } from '../../router/index.js';
import {
  decodeOtherSiteProgress,
  divergedMessage,
  encodeSettledToken,
  fetchMirrorStatus,
  hasDiverged,
  isMirror,
  LocalMirrorTarget,
  type MirroredBucket,
  MirrorSupersededError,
  type OtherSiteProgress,
  otherSiteProgressKeyOf,
  RuleAdopter,
  resumeTokenKeyOf,
  statusKeyOf,
} from '../../router/mirror/index.js';
import { MirrorDivergedError, MirrorEndedError, MirrorFollower, type MirrorFollowerDeps } from './follower.js';
import { MirrorBeingReplacedError, OrderedFollower } from './ordered-follower.js';
import { RemoteBucket, type RemoteCluster } from './remote-bucket.js';
import { inheritRules, replaceWithEmptyMirror } from './renewal.js';
import { type MergeablePage, SiteFollower } from './site-follower.js';
import { SiteTombstoneCollector } from './site-tombstone-collector.js';
import { SourceMonitor } from './source-monitor.js';
import { StatusReporter } from './status-reporter.js';

export type MirrorSupervisorDeps = Runtime & {
  /**
   * The cluster's clock, for expiry times and for times that other nodes read. A wrong local clock would delete keys
   * from the mirror, or hide its lag.
   */
  readonly clusterClock: Clock;
  readonly nodeId: string;
  readonly client: RouterParts;
  readonly map: () => ClusterMap;
  /** Whether this node leads the shard at this ring position. */
  readonly leadsAt: (ringPosition: number) => boolean;
  /** Connects to a source cluster. `onFailing` is called when it has not responded several times in a row. */
  readonly connect: (from: string, onFailing: (error: Error) => void) => Promise<RemoteCluster>;
  /** The operations on watch tokens that a follower needs. */
  readonly tokenOperations: Pick<Required<MirrorFollowerDeps>, 'combineTokens' | 'highestRevision'> & {
    readonly rewindToken: (token: string, revision: number) => string;
  };
  /** Reads the ordered buckets of this cluster. */
  readonly ordered: {
    readWithoutValues(bucket: MapBucket & { readonly ringTag: number }, after: number): Promise<VersionPage>;
  };
  /** Tombstone collection for leaderless buckets that two sites write. See `SiteTombstoneCollectorDeps`. */
  readonly sites: {
    collectDots(signal: AbortSignal): Promise<OpaqueSiteDots | undefined>;
    hasSeen(token: string, bucket: MapBucket, dots: OpaqueSiteDots): boolean;
    dropTombstones(bucketId: BucketId, beforeMs: number): void;
  };
};

const reconcileIntervalMs = 500;
/** The timeout for merging one group of keys from another site. */
const mergeTimeoutMs = 10_000;
/** The pause after an error. */
const retryPauseMs = 1000;

/** The dots that the replicas of leaderless buckets have, by shard. They are opaque to this module. */
type OpaqueSiteDots = ReadonlyMap<ShardId, object>;

/** Returns the token up to which every local node has received the other site's changes. */
type SettledTokenGetter = () => string | undefined;

/** One connection to a source. The signal is aborted when it ends. */
type SourceConnection = {
  readonly remote: RemoteCluster;
  readonly sourceMonitor: SourceMonitor;
  readonly reporter: StatusReporter;
  readonly signal: AbortSignal;
};

/** Whether two sites write the bucket, or once did. Its tombstones then need `SiteTombstoneCollector`. */
const isWrittenByTwoSites = ({ merging }: MapBucket): boolean => merging?.sharedSince !== undefined;

const allKeysOf = ({ bucket }: Mirroring): WatchedKeyRange => ({
  bucket,
  prefix: emptyBytes,
  isExact: false,
  isStrict: true,
});

/** Identifies the work for a bucket. When it changes, the work is restarted. */
const taskIdOf = ({ name, mirror }: MapBucket): string => JSON.stringify([name, mirror?.from, mirror?.bucket]);

export class MirrorSupervisor {
  private readonly runningTasks = new Map<
    BucketId,
    { readonly abortController: AbortController; readonly done: Promise<void>; readonly taskId: string }
  >();
  private readonly statusReporters = new Set<StatusReporter>();
  private readonly stopController = new AbortController();
  private timer: { cancel(): void } | undefined;

  constructor(private readonly deps: MirrorSupervisorDeps) {
    this.reconcile();
  }

  /** The mirrors whose sources this node follows. */
  get status(): readonly FollowedMirror[] {
    return Array.from(this.statusReporters, ({ summary }) => summary);
  }

  /**
   * Describes the bucket at an address. kvctl asks a node for this, because only nodes know the names and logins of
   * remotes.
   */
  async inspect({ from, bucket }: Mirroring): Promise<InspectedSource> {
    try {
      const remote = await this.deps.connect(from, () => {});
      const source = await remote.describe(bucket, this.stopController.signal).finally(() => remote.close());
      return { source };
    } catch (error) {
      return { source: null, problem: messageOf(error) };
    }
  }

  private readonly reconcile = (): void => {
    const { clock, map, leadsAt } = this.deps;
    const ledBuckets = new Map(
      map()
        .buckets.filter((bucket) => !bucket.isRemoved && (isMirror(bucket) || isWrittenByTwoSites(bucket)))
        .map((bucket) => [bucket.id, bucket]),
    );
    for (const [id, bucket] of ledBuckets)
      if (!leadsAt(ringHash(Buffer.from(statusKeyOf(bucket))))) ledBuckets.delete(id);
    for (const [id, { abortController, taskId }] of this.runningTasks) {
      const bucket = ledBuckets.get(id);
      if (bucket === undefined || taskIdOf(bucket) !== taskId) abortController.abort();
    }
    for (const [id, bucket] of ledBuckets) {
      if (this.runningTasks.has(id)) continue;
      const abortController = new AbortController();
      const done = this.runBucketTasks(bucket, abortController.signal).finally(() => this.runningTasks.delete(id));
      this.runningTasks.set(id, { abortController, done, taskId: taskIdOf(bucket) });
    }
    this.timer = clock.after(reconcileIntervalMs, this.reconcile);
  };

  private async runBucketTasks(bucket: MapBucket, signal: AbortSignal): Promise<void> {
    const collector = isWrittenByTwoSites(bucket) ? this.tombstoneCollectorOf(bucket) : undefined;
    const isMirrored = isMirror(bucket);
    await Promise.all([
      collector?.run(signal),
      isMirrored ? this.follow(bucket, () => collector?.settledToken, signal) : undefined,
    ]);
  }

  private tombstoneCollectorOf(bucket: MapBucket): SiteTombstoneCollector<OpaqueSiteDots> {
    const { clock, client, sites: siteTombstones } = this.deps;
    const fetchOtherSite = async (): Promise<OtherSiteProgress | undefined> => {
      const record = await client.get(mirrorsBucket, otherSiteProgressKeyOf(bucket));
      return record && decodeOtherSiteProgress(record.value);
    };
    return new SiteTombstoneCollector({
      clock,
      loadToken: () => this.fetchMergedToken(bucket),
      fetchOtherSite: isMirror(bucket) ? fetchOtherSite : undefined,
      collectDots: (signal) => siteTombstones.collectDots(signal),
      hasSeen: (token, dots) => siteTombstones.hasSeen(token, bucket, dots),
      dropTombstones: (beforeMs) => siteTombstones.dropTombstones(bucket.id, beforeMs),
    });
  }

  /** The token up to which all the other site's changes have been merged. */
  private async fetchMergedToken(bucket: MapBucket): Promise<string | undefined> {
    const options = { consistency: 'linearizable', available: false } as const;
    return (await this.deps.client.get(mirrorsBucket, resumeTokenKeyOf(bucket), options))?.value.toString();
  }

  private async follow(bucket: MirroredBucket, settledToken: SettledTokenGetter, signal: AbortSignal): Promise<void> {
    const { clock, logger } = this.deps;
    logger.info({ bucket: bucket.name, from: bucket.mirror.from }, 'mirroring a bucket of another cluster');
    const reporter = new StatusReporter({ ...this.deps, clock: this.deps.clusterClock }, bucket);
    this.statusReporters.add(reporter);
    while (!signal.aborted) {
      try {
        await this.connectAndFollow(bucket, reporter, settledToken, signal);
      } catch (error) {
        if (signal.aborted) break;
        if (!(error instanceof MirrorSupersededError) || error instanceof MirrorEndedError)
          await this.reportError(bucket, reporter, error);
        await pauseUnlessAborted(clock, retryPauseMs, signal);
      }
    }
    reporter.stop();
    this.statusReporters.delete(reporter);
  }

  private reportError(bucket: MirroredBucket, reporter: StatusReporter, error: unknown): Promise<void> {
    const isDiverged = error instanceof MirrorDivergedError;
    const problem = isDiverged ? divergedMessage(bucket) : messageOf(error);
    if (problem !== reporter.summary.problem) {
      const fields = { bucket: bucket.name, from: bucket.mirror.from, error: problem };
      this.deps.logger.warn(
        fields,
        'a mirror cannot replicate from its source, and falls behind until the error is resolved',
      );
    }
    return isDiverged ? reporter.reportProblem(problem, true) : reporter.reportProblem(problem);
  }

  private targetOf(bucket: MapBucket): LocalMirrorTarget {
    const { clusterClock, client, map } = this.deps;
    return new LocalMirrorTarget({ clock: clusterClock, client, bucket, map: map() });
  }

  private async connectAndFollow(
    bucket: MirroredBucket,
    reporter: StatusReporter,
    settledToken: SettledTokenGetter,
    stopSignal: AbortSignal,
  ): Promise<void> {
    const { clusterClock: clock, client, map } = this.deps;
    reporter.resume((await fetchMirrorStatus(client, bucket))?.wholeMs ?? 0);
    // Check this before connecting, so that the operator sees a divergence even while the source is unreachable.
    if (bucket.merging === undefined && (await hasDiverged(this.targetOf(bucket)))) throw new MirrorDivergedError();
    reporter.endDivergence();
    if (bucket.ordered === true) await this.resumeBucketReplacement(bucket);
    const remote = await this.deps.connect(bucket.mirror.from, (error) => void reporter.reportProblem(error.message));
    const abortController = new AbortController();
    const { signal } = abortController;
    const abort = (): void => abortController.abort();
    stopSignal.addEventListener('abort', abort);
    try {
      stopSignal.throwIfAborted();
      const sourceMonitor = new SourceMonitor({
        clock,
        client,
        remote,
        bucket,
        signal,
        cluster: () => map().lineage?.cluster,
      });
      await sourceMonitor.refresh();
      const connection = { remote, sourceMonitor, reporter, signal };
      const { merging } = bucket;
      const { ringTag } = bucket;
      if (ringTag !== undefined) await this.followOrdered({ ...bucket, ringTag }, connection);
      else if (merging === undefined) await this.followSharded(bucket, connection);
      else
        await Promise.race([
          this.followLeaderless({ ...bucket, merging }, connection, settledToken),
          sourceMonitor.run(),
        ]);
    } finally {
      stopSignal.removeEventListener('abort', abort);
      abort();
      await remote.close();
    }
  }

  /**
   * Follows a leaderless bucket, which may be written locally too. Pages are merged and a missing key deletes nothing,
   * so every reset is safe to follow.
   */
  private async followLeaderless(
    bucket: MirroredBucket & { readonly merging: Merging },
    { remote, reporter, signal }: SourceConnection,
    settledToken: SettledTokenGetter,
  ): Promise<void> {
    const { clock, clusterClock, client, logger } = this.deps;
    const { name, mirror, merging } = bucket;
    const tokenKey = resumeTokenKeyOf(bucket);
    const follower = new SiteFollower({
      clock,
      merge: merging.kind,
      loadToken: () => this.fetchMergedToken(bucket),
      storeToken: async (since) => void (await client.put(mirrorsBucket, tokenKey, since)),
      mergeKeys: async (keys) => {
        const outcomes = await client.takeOverMany(name, keys, mergeTimeoutMs);
        return outcomes.flatMap((outcome, index) =>
          outcome.ok ? [] : [{ key: keys[index] as TakenKey, error: outcome.error }],
        );
      },
      open: (since) => {
        const reader = remote.openSiteReader(mirror.bucket, since, () => {
          const token = settledToken();
          return token && encodeSettledToken(token, clusterClock.wallMs());
        });
        // The reader timestamps pages by the local clock. Convert to the cluster clock.
        const toClusterTime = (page: MergeablePage) => ({
          ...page,
          requestedAtMs: page.requestedAtMs + clusterClock.wallMs() - clock.wallMs(),
        });
        return { next: () => reader.next().then(toClusterTime), close: () => reader.close() };
      },
      backOff: () => pauseUnlessAborted(clock, retryPauseMs / 10, signal),
      onPage: ({ wholeMs, isCopying, changes }) => reporter.recordProgress({ wholeMs, isCopying, changes }),
      onTooLarge: (key) =>
        logger.warn(
          { bucket: name, key: key.toString() },
          'a key from the other site exceeds the message size limit and was not replicated: write the key again',
        ),
    });
    await follower.run(signal);
  }

  private open(
    watchedKeys: WatchedKeyRange,
    since: string | undefined,
    from: string,
    { remote, sourceMonitor, reporter }: SourceConnection,
  ): RemoteBucket {
    const onSilence = (silentMs: number): void =>
      void reporter.reportProblem(`${from} has not responded for ${formatAge(silentMs)}`);
    return new RemoteBucket({
      clock: this.deps.clusterClock,
      reader: remote.openReader(watchedKeys, since),
      monitor: sourceMonitor,
      onSilence,
    });
  }

  /** Needs no connection to the source, because a renewal that has begun blocks a promotion. */
  private async resumeBucketReplacement(bucket: MirroredBucket): Promise<void> {
    const { progress } = await this.targetOf(bucket).progressOf(0);
    if (progress?.isEnded) return;
    if (progress?.ordered === undefined) await inheritRules(this.deps.client, bucket);
    if (progress?.ordered?.isRenewing !== true) return;
    await replaceWithEmptyMirror(this.deps.client, bucket);
    throw new MirrorBeingReplacedError();
  }

  private async followOrdered(
    bucket: MirroredBucket & { readonly ringTag: number },
    connection: SourceConnection,
  ): Promise<void> {
    const { clusterClock: clock, random, client, logger, tokenOperations, ordered } = this.deps;
    const { remote, sourceMonitor, reporter, signal } = connection;
    const { mirror } = bucket;
    const rules = new RuleAdopter({ client, logger, bucket });
    const follower = new OrderedFollower({
      random,
      rewindToken: tokenOperations.rewindToken,
      target: this.targetOf(bucket),
      open: (since) => this.open({ ...allKeysOf(mirror), versions: 'all' }, since, mirror.from, connection),
      sourceOutline: async (after) => {
        signal.throwIfAborted();
        const reader = remote.openReader({ ...allKeysOf(mirror), versions: 'outline' }, String(after));
        const close = (): void => reader.close();
        signal.addEventListener('abort', close);
        return reader.next().finally(() => {
          signal.removeEventListener('abort', close);
          close();
        });
      },
      localOutline: (after) => ordered.readWithoutValues(bucket, after),
      notOrderedError: () => sourceMonitor.kindMismatchError(),
      backOff: () => pauseUnlessAborted(clock, retryPauseMs / 10, signal),
      onRules: async (reportedRules, isEmpty) => {
        await rules.onSourceRules(reportedRules);
        // The markers of a first copy may be old, so their TTL is looked up at once.
        if (isEmpty) await rules.latestAdoptionAttempt;
      },
      onPage: (state) => reporter.recordProgress(state),
    });
    await follower.run(signal);
  }

  private async followSharded(bucket: MirroredBucket, connection: SourceConnection): Promise<void> {
    const { clusterClock: clock, random, client, logger, tokenOperations } = this.deps;
    const { reporter, signal } = connection;
    const rules = new RuleAdopter({ client, logger, bucket });
    const follower: MirrorFollower = new MirrorFollower({
      random,
      combineTokens: tokenOperations.combineTokens,
      highestRevision: tokenOperations.highestRevision,
      target: this.targetOf(bucket),
      // Only an ordered source honours `versions`, and so gives itself away before anything is copied.
      open: (since) =>
        this.open({ ...allKeysOf(bucket.mirror), versions: 'newest' }, since, bucket.mirror.from, connection),
      backOff: () => pauseUnlessAborted(clock, retryPauseMs / 10, signal),
      onRules: (reportedRules) => rules.onSourceRules(reportedRules),
      onPage: ({ wholeMs, isCopying, changes }) => reporter.recordProgress({ wholeMs, isCopying, changes }),
    });
    await follower.run(signal);
  }

  async stop(): Promise<void> {
    this.timer?.cancel();
    this.stopController.abort();
    const tasks = [...this.runningTasks.values()];
    for (const { abortController } of tasks) abortController.abort();
    await Promise.all(tasks.map(({ done }) => done));
  }
}
