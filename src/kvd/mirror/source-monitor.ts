/**
 * Polls a mirror's source for its description, records the mirror's link (the chain of buckets that it follows), and
 * stops the mirror if the source must not be followed.
 *
 * Invariant: the link is recorded before it is checked. Otherwise the other mirrors of a cycle would not learn of it.
 */
import {
  type Clock,
  failoverCodes,
  hasCode,
  isRingraftError,
  pauseUnlessAborted,
  RingraftError,
} from '../../base/index.js';
import type { Keys } from '../../protocol/calls/index.js';
import { linkKeyOf, mirrorsBucket, type SourceDescription } from '../../protocol/wire/index.js';
import {
  catchUpCheckIntervalMs,
  describeCycle,
  describeThirdSite,
  kindMismatchMessage,
  linkTo,
  type MirroredBucket,
} from '../../router/mirror/index.js';
import type { RemoteCluster } from './remote-bucket.js';

export type SourceMonitorDeps = {
  readonly clock: Clock;
  readonly client: Pick<Keys, 'put'>;
  readonly remote: Pick<RemoteCluster, 'describe'>;
  readonly bucket: MirroredBucket;
  /** Returns the identity of this cluster, or undefined if it has none yet. */
  readonly cluster: () => string | undefined;
  readonly signal: AbortSignal;
};

const maxSourceLinkChecks = 3;

export class SourceMonitor {
  /** The latest description; undefined if the source has sent none on this connection. */
  latestDescription: SourceDescription | undefined;

  constructor(private readonly deps: SourceMonitorDeps) {}

  /**
   * Returns undefined if no description arrived, which must not delay replication. Rejects with CONFLICT for a source
   * that must not be followed.
   */
  async refresh(): Promise<SourceDescription | undefined> {
    try {
      return await this.fetchAndValidateSource();
    } catch (error) {
      if (hasCode(error, failoverCodes)) return undefined;
      throw error;
    }
  }

  /** Refreshes periodically until the signal is aborted. Rejects like `refresh`. */
  async run(): Promise<void> {
    const { clock, signal } = this.deps;
    for (;;) {
      await pauseUnlessAborted(clock, catchUpCheckIntervalMs, signal);
      if (signal.aborted) return;
      await this.refresh();
    }
  }

  /**
   * Rejects if the mirror must not follow a reset of its source. A source that was recreated as a mirror of this bucket
   * is empty, and a resync would empty this bucket too. So if the source is itself a mirror, this waits briefly for it
   * to identify its own source, which it never does if that one is unreachable.
   */
  async checkReset(): Promise<void> {
    const { clock, signal } = this.deps;
    for (let tries = 0; tries < maxSourceLinkChecks; tries++) {
      const follows = (await this.fetchAndValidateSource()).follows;
      if (follows === undefined || follows.link !== undefined) return;
      await pauseUnlessAborted(clock, catchUpCheckIntervalMs, signal);
    }
  }

  /** The error for a source that is ordered while the mirror is not, or the other way round. */
  kindMismatchError(): RingraftError {
    const { name, mirror, ordered } = this.deps.bucket;
    const remedy = `remove bucket ${name} and run kvctl mirror create again, or keep its data with kvctl mirror promote ${name} --force`;
    return new RingraftError('CONFLICT', `${kindMismatchMessage(mirror, ordered !== true)}: ${remedy}`);
  }

  private async fetchAndValidateSource(): Promise<SourceDescription> {
    const { clock, client, remote, bucket, signal } = this.deps;
    const source = await remote.describe(bucket.mirror.bucket, signal);
    this.latestDescription = source;
    const link = linkTo(bucket.mirror, source, clock.wallMs());
    if (link !== undefined)
      await client.put(mirrorsBucket, linkKeyOf(bucket), JSON.stringify(link)).catch(ignoreOperationalError);
    if (source.rules !== undefined && source.rules.ordered !== bucket.ordered) throw this.kindMismatchError();
    const cluster = this.deps.cluster();
    if (cluster === undefined) return source;
    const localBucket = { cluster, bucket: bucket.name };
    const conflict =
      describeCycle(localBucket, bucket.mirror, source) ?? describeThirdSite(localBucket, bucket.mirror, source);
    if (conflict !== undefined) throw new RingraftError('CONFLICT', conflict);
    return source;
  }
}

/** Ignores a failed write of the link, because the next description writes it again. */
function ignoreOperationalError(error: unknown): void {
  if (!isRingraftError(error)) throw error;
}
