/**
 * The mirrors of a cluster: the node that leads the shard where a mirror's status lies follows its source. Where two take themselves for it,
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
} from '../base/index.js';
import type { RingraftClient } from '../client/index.js';
import { ringHash } from '../ring/index.js';
import {
  type ClusterMap,
  type MapBucket,
  type Merging,
  type Mirroring,
  mirrorsBucket,
  type TakenKey,
} from '../wire/index.js';
import { ClusterTarget, otherKeyOf, placeKeyOf, statusKeyOf } from './cluster-target.js';
import { Follower, type FollowerParts, Superseded } from './follower.js';
import { decodeOtherSite, type OtherSite, settledWord } from './other-sites.js';
import { type Remote, RemoteBucket } from './remote-bucket.js';
import { Said } from './said.js';
import { SiteFollower } from './site-follower.js';
import { SiteForgetting } from './site-forgetting.js';

export type MirrorKeeperParts = {
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly nodeId: string;
  readonly client: RingraftClient;
  readonly map: () => ClusterMap;
  /** Whether this node leads the shard that has this place on the ring. */
  readonly leadsAt: (ringPosition: number) => boolean;
  /** To the cluster that a mirror names. `onFailing`: told why, where it has not answered several times in a row. */
  readonly connect: (from: string, onFailing: (error: Error) => void) => Promise<Remote>;
  /** See `FollowerParts`. */
  readonly joined: FollowerParts['joined'];
  /** Of leaderless buckets that two sites write: see `SiteForgettingParts`. undefined: this node serves none. */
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

type Mirrored = MapBucket & { readonly mirror: Mirroring };

const isMirror = (bucket: MapBucket): bucket is Mirrored => bucket.mirror !== undefined;
/** Two sites write it, or did: what they deleted is to be forgotten. */
const isShared = ({ merging }: MapBucket): boolean => merging?.sharedSince !== undefined;

/** Where this changes, whoever keeps the bucket begins anew. */
const taskOf = ({ name, mirror }: MapBucket): string => JSON.stringify([name, mirror?.from, mirror?.bucket]);

export class MirrorKeeper {
  private readonly followed = new Map<
    BucketId,
    { readonly control: AbortController; readonly end: Promise<void>; readonly task: string }
  >();
  private timer: { cancel(): void } | undefined;

  constructor(private readonly parts: MirrorKeeperParts) {
    this.look();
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

  private forgettingOf(bucket: MapBucket): SiteForgetting<SiteEvents> {
    const { clock, client, sites } = this.parts;
    const other = async (): Promise<OtherSite | undefined> => {
      const found = await client.get(mirrorsBucket, otherKeyOf(bucket));
      return found && decodeOtherSite(found.value);
    };
    return new SiteForgetting({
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

  private async follow(bucket: Mirrored, settled: Settled, signal: AbortSignal): Promise<void> {
    const { clock, logger } = this.parts;
    const { name, mirror } = bucket;
    logger.info({ bucket: name, from: mirror.from }, 'follows a bucket of another cluster');
    while (!signal.aborted) {
      const said = new Said(this.parts, bucket);
      try {
        await this.followOnce(bucket, said, settled, signal);
      } catch (error) {
        if (signal.aborted) break;
        const problem = messageOf(error);
        if (!(error instanceof Superseded)) {
          logger.warn(
            { bucket: name, from: mirror.from, error: problem },
            'could not follow a bucket of another cluster',
          );
          await said.fail(problem);
        }
        await pauseUnlessAborted(clock, restMs, signal);
      } finally {
        said.stop();
      }
    }
  }

  private async followOnce(bucket: Mirrored, said: Said, settled: Settled, signal: AbortSignal): Promise<void> {
    const { from } = bucket.mirror;
    const remote = await this.parts.connect(from, (error) => void said.fail(error.message));
    try {
      await (bucket.merging === undefined
        ? this.followLeaders(bucket, remote, said, signal)
        : this.followSite({ ...bucket, merging: bucket.merging }, remote, said, settled, signal));
    } finally {
      await remote.close();
    }
  }

  /** A leaderless bucket, which may be written here as well. */
  private async followSite(
    bucket: Mirrored & { readonly merging: Merging },
    remote: Remote,
    said: Said,
    settled: Settled,
    signal: AbortSignal,
  ): Promise<void> {
    const { clock, client, logger } = this.parts;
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
      open: (since) =>
        remote.readForSite(mirror.bucket, since, () => {
          const token = settled();
          return token && settledWord(token, clock.wallMs());
        }),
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

  private async followLeaders(bucket: Mirrored, remote: Remote, said: Said, signal: AbortSignal): Promise<void> {
    const { clock, random, client, map, joined } = this.parts;
    const { from, bucket: source } = bucket.mirror;
    const silent = (silentMs: number): void =>
      void said.fail(`${from} has not answered for ${formatDuration(silentMs)}`);
    const watched = { bucket: source, prefix: emptyBytes, isExact: false };
    const follower: Follower = new Follower({
      random,
      joined,
      target: new ClusterTarget({ clock, client, bucket, map: map() }),
      open: (since) => new RemoteBucket(clock, remote.read(watched, since), silent),
      rest: () => pauseUnlessAborted(clock, restMs / 10, signal),
      onPage: ({ wholeMs, isCopying, changes }) => said.note({ wholeMs, isCopying, changes }),
    });
    await follower.run(signal);
  }

  async stop(): Promise<void> {
    this.timer?.cancel();
    const all = [...this.followed.values()];
    for (const { control } of all) control.abort();
    await Promise.all(all.map(({ end }) => end));
  }
}
