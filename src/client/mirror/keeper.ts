/**
 * The mirrors of a cluster. The node that leads the shard of a mirror's status follows its source. If two nodes think that they lead it,
 * one gives up (`follower.ts`).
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
} from '../../protocol/wire/index.js';
import type { RingraftClient } from '../direct/index.js';
import { ClusterTarget } from './cluster-target.js';
import { Diverged, Ended, Follower, type FollowerParts, hasDiverged, Superseded } from './follower.js';
import {
  askStatus,
  divergedWords,
  isMirror,
  type MirroredBucket,
  otherKeyOf,
  placeKeyOf,
  statusKeyOf,
} from './notes.js';
import { decodeOtherSite, type OtherSite, settledWord } from './other-sites.js';
import { type Remote, RemoteBucket } from './remote-bucket.js';
import { RuleKeeper } from './rules.js';
import { SiteFollower, type SitePage } from './site-follower.js';
import { SiteTombstoneCollector } from './site-tombstone-collector.js';
import { SourceMonitor } from './source-monitor.js';
import { StatusReporter } from './status-reporter.js';

export type MirrorKeeperParts = {
  readonly clock: Clock;
  /** For expiry times, and for times that other nodes read. A wrong local clock would delete keys from the mirror, or hide its lag. */
  readonly clusterClock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly nodeId: string;
  readonly client: RingraftClient;
  readonly map: () => ClusterMap;
  /** Whether this node leads the shard that has this place on the ring. */
  readonly leadsAt: (ringPosition: number) => boolean;
  /** To the cluster that a mirror names. `onFailing`: told why, where it has not answered several times in a row. */
  readonly connect: (from: string, onFailing: (error: Error) => void) => Promise<Remote>;
  /** What a follower needs to know of watch tokens. */
  readonly tokens: Pick<Required<FollowerParts>, 'joined' | 'greatestRevision'> & {
    readonly withoutLineage: (token: string) => string;
  };
  /** Of leaderless buckets that two sites write: see `SiteTombstoneCollectorParts`. undefined: this node serves none. */
  readonly sites: {
    settled(signal: AbortSignal): Promise<SiteEvents | undefined>;
    hasSeen(token: string, bucket: MapBucket, events: SiteEvents): boolean;
    forget(bucketId: BucketId, beforeMs: number): void;
  };
};

const lookEveryMs = 500;
/** Of keys of another site, some at a time. */
const takeOverTimeoutMs = 10_000;
/** After something went wrong. */
const restMs = 1000;

/** Events that copies of leaderless buckets have, as whoever finds them out knows them. */
type SiteEvents = ReadonlyMap<ShardId, object>;

/** Every node here has had what the other site told up to this token. */
type Settled = () => string | undefined;

/** One connection to a source. The signal is aborted when it ends. */
type Connection = {
  readonly remote: Remote;
  readonly monitor: SourceMonitor;
  readonly said: StatusReporter;
  readonly signal: AbortSignal;
};

/** Two sites write it, or did: what they deleted is to be forgotten. */
const isShared = ({ merging }: MapBucket): boolean => merging?.sharedSince !== undefined;

/** Where this changes, whoever keeps the bucket begins anew. */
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
    this.look();
  }

  /** The mirrors whose sources this node follows. */
  get status(): readonly FollowedMirror[] {
    return Array.from(this.statuses, ({ summary }) => summary);
  }

  /** What is at an address now. Only nodes know the names of remotes and have their logins, so kvctl asks a node. */
  async inspect({ from, bucket }: Mirroring): Promise<InspectedSource> {
    try {
      const remote = await this.parts.connect(from, () => {});
      const source = await remote.describe(bucket, this.stopping.signal).finally(() => remote.close());
      return { source: source ?? null };
    } catch (error) {
      return { source: null, problem: messageOf(error) };
    }
  }

  private readonly look = (): void => {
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
    this.timer = clock.after(lookEveryMs, this.look);
  };

  private async keep(bucket: MapBucket, signal: AbortSignal): Promise<void> {
    const forgetting = isShared(bucket) ? this.forgettingOf(bucket) : undefined;
    const isMirrored = isMirror(bucket);
    await Promise.all([
      forgetting?.run(signal),
      isMirrored ? this.follow(bucket, () => forgetting?.settled, signal) : undefined,
    ]);
  }

  private forgettingOf(bucket: MapBucket): SiteTombstoneCollector<SiteEvents> {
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

  /** Up to where all of the other site is here. */
  private async placeOf(bucket: MapBucket): Promise<string | undefined> {
    const options = { consistency: 'linearizable', available: false } as const;
    return (await this.parts.client.get(mirrorsBucket, placeKeyOf(bucket), options))?.value.toString();
  }

  private async follow(bucket: MirroredBucket, settled: Settled, signal: AbortSignal): Promise<void> {
    const { clock, logger } = this.parts;
    logger.info({ bucket: bucket.name, from: bucket.mirror.from }, 'follows a bucket of another cluster');
    const said = new StatusReporter({ ...this.parts, clock: this.parts.clusterClock }, bucket);
    this.statuses.add(said);
    while (!signal.aborted) {
      try {
        await this.followOnce(bucket, said, settled, signal);
      } catch (error) {
        if (signal.aborted) break;
        if (!(error instanceof Superseded) || error instanceof Ended) await this.report(bucket, said, error);
        await pauseUnlessAborted(clock, restMs, signal);
      }
    }
    said.stop();
    this.statuses.delete(said);
  }

  private report(bucket: MirroredBucket, said: StatusReporter, error: unknown): Promise<void> {
    const isDiverged = error instanceof Diverged;
    const problem = isDiverged ? divergedWords(bucket) : messageOf(error);
    if (problem !== said.summary.problem) {
      const fields = { bucket: bucket.name, from: bucket.mirror.from, error: problem };
      this.parts.logger.warn(fields, 'could not follow a bucket of another cluster');
    }
    return isDiverged ? said.fail(problem, true) : said.fail(problem);
  }

  private targetOf(bucket: MapBucket): ClusterTarget {
    const { clusterClock, client, map } = this.parts;
    return new ClusterTarget({ clock: clusterClock, client, bucket, map: map() });
  }

  private async followOnce(
    bucket: MirroredBucket,
    said: StatusReporter,
    settled: Settled,
    ended: AbortSignal,
  ): Promise<void> {
    const { clusterClock: clock, client, map } = this.parts;
    said.resume((await askStatus(client, bucket))?.wholeMs ?? 0);
    // Before the connection is made: the divergence is what the operator must see, also while the source is away.
    if (bucket.merging === undefined && (await hasDiverged(this.targetOf(bucket)))) throw new Diverged();
    said.endDivergence();
    const remote = await this.parts.connect(bucket.mirror.from, (error) => void said.fail(error.message));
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
      const connection = { remote, monitor, said, signal };
      const { merging } = bucket;
      if (merging === undefined) await this.followLeaders(bucket, connection);
      else await Promise.race([this.followSite({ ...bucket, merging }, connection, settled), monitor.run()]);
    } finally {
      ended.removeEventListener('abort', end);
      end();
      await remote.close();
    }
  }

  /** A leaderless bucket, which may be written here as well. Pages are merged and delete nothing, so every reset is followed. */
  private async followSite(
    bucket: MirroredBucket & { readonly merging: Merging },
    { remote, said, signal }: Connection,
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
        // The reader dates its pages by the local clock.
        const dated = (page: SitePage) => ({ ...page, askedMs: page.askedMs + clusterClock.wallMs() - clock.wallMs() });
        return { next: () => reader.next().then(dated), close: () => reader.close() };
      },
      rest: () => pauseUnlessAborted(clock, restMs / 10, signal),
      onPage: ({ wholeMs, isCopying, changes }) => said.note({ wholeMs, isCopying, changes }),
      onTooLarge: (key) =>
        logger.warn(
          { bucket: name, key: key.toString() },
          'a key of another site does not fit into a message: write it anew',
        ),
    });
    await follower.run(signal);
  }

  private async followLeaders(bucket: MirroredBucket, { remote, monitor, said, signal }: Connection): Promise<void> {
    const { clusterClock: clock, random, client, logger, tokens, map } = this.parts;
    const { from, bucket: source } = bucket.mirror;
    const onSilence = (silentMs: number): void =>
      void said.fail(`${from} has not answered for ${formatDuration(silentMs)}`);
    const watched = { bucket: source, prefix: emptyBytes, isExact: false, isStrict: true };
    const rules = new RuleKeeper({ client, logger, bucket });
    const follower: Follower = new Follower({
      random,
      joined: tokens.joined,
      greatestRevision: tokens.greatestRevision,
      readable: (token) => (supports(levelOf(map()), 'lineage') ? token : tokens.withoutLineage(token)),
      target: this.targetOf(bucket),
      open: (since) => new RemoteBucket({ clock, changes: remote.read(watched, since), monitor, onSilence }),
      rest: () => pauseUnlessAborted(clock, restMs / 10, signal),
      onRules: (reported) => rules.take(reported),
      onPage: ({ wholeMs, isCopying, changes }) => said.note({ wholeMs, isCopying, changes }),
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
