/** The two buckets of a move, as the copy and the comparison read and write them. Every call is retried while that may help. */
import { type Clock, hasCode, isRingraftError, pause, RingraftError, unavailableCodes } from '../../base/index.js';
import type { DirectClient } from '../../client/direct/index.js';
import type { Settled } from '../../protocol/calls/index.js';
import {
  type JetStreamInfo,
  type JetStreamStream,
  readNextPage,
  type StreamPage,
} from '../../protocol/transport/index.js';
import {
  type BucketHead,
  defaultMarkerTtlMs,
  KeyChange,
  type MapBucket,
  type VersionPage,
} from '../../protocol/wire/index.js';
import type { VersionTrim } from '../../router/index.js';
import { type SourceVersion, type TranslationSettings, versionOf } from './source-versions.js';
import { checkNoLocalWrites } from './target-bucket.js';

export type MoveBucketsDeps = {
  readonly client: DirectClient;
  readonly stream: JetStreamStream;
  readonly clock: Clock;
  /** How long a call is retried, and a read may make no progress. */
  readonly stallMs: () => number;
  /** Ends the move at the next call, with CLOSED. */
  readonly stopSignal: AbortSignal;
  /** Called for the first failure of a call. */
  readonly onRetry: (error: RingraftError) => void;
};

export type JetStreamVersionPage = { readonly versions: readonly SourceVersion[]; readonly upTo: number };

const retryMs = 250;
const maxPageVersions = 4096;

/** A replay and a trim may be repeated even if their outcome is unknown. */
const isRetryable = (error: unknown): error is RingraftError => hasCode(error, unavailableCodes, 'SESSION_EXPIRED');

export class MoveBuckets {
  private readonly translation: TranslationSettings;

  constructor(
    private readonly deps: MoveBucketsDeps,
    readonly bucket: MapBucket,
    { config }: JetStreamInfo,
  ) {
    const keySubjectPrefix = `$KV.${deps.stream.name.slice('KV_'.length)}.`;
    const { ttlMs, markerTtlMs = defaultMarkerTtlMs(ttlMs) } = bucket;
    this.translation = {
      keySubjectPrefix,
      allowsTtl: config.allow_msg_ttl === true,
      ttlMs,
      markerTtlMs,
    };
  }

  private async withRetries<T>(call: () => Promise<T>): Promise<T> {
    const { clock, stallMs, stopSignal, onRetry } = this.deps;
    for (let firstFailureMs: number | undefined; ; await pause(clock, retryMs)) {
      if (stopSignal.aborted) throw new RingraftError('CLOSED', 'interrupted');
      try {
        return await call();
      } catch (error) {
        if (!isRetryable(error) || clock.nowMs() - (firstFailureMs ?? clock.nowMs()) > stallMs()) throw error;
        if (firstFailureMs === undefined) onRetry(error);
        firstFailureMs ??= clock.nowMs();
      }
    }
  }

  sourceInfo(): Promise<JetStreamInfo> {
    return this.withRetries(() => this.deps.stream.info());
  }

  /** The page is empty if the source gets no message within `waitMs`. */
  waitForSourcePage(after: number, waitMs: number): Promise<JetStreamVersionPage> {
    return this.sourcePage(() => this.deps.stream.read(after, waitMs));
  }

  /** For a source whose last revision is known to be above `after`. The page's `upTo` is above it too. */
  readSource(after: number): Promise<JetStreamVersionPage> {
    return this.sourcePage(() => readNextPage(this.deps.stream, after));
  }

  private async sourcePage(read: () => Promise<StreamPage>): Promise<JetStreamVersionPage> {
    const { messages, upTo } = await this.withRetries(read);
    return { versions: messages.map((message) => versionOf(message, this.translation)), upTo };
  }

  /** Rejects with CONFLICT once the bucket has a write of its own. */
  async readTarget(after: number, maxCount = maxPageVersions): Promise<VersionPage> {
    const page = await this.withRetries(() => this.deps.client.ordered.versions(this.bucket, after, maxCount));
    checkNoLocalWrites(this.bucket, page.head);
    if (!page.isDiverged) return page;
    throw new RingraftError('CONFLICT', `bucket ${this.bucket.name} was rolled back during the copy. Run this again`);
  }

  async targetHead(): Promise<BucketHead> {
    return (await this.readTarget(0, 0)).head;
  }

  /** Returns the number of leading versions that are known to be written, and the error of the next one. */
  replay(after: number, versions: readonly SourceVersion[]): Promise<{ count: number; error?: Error }> {
    const replayedVersions = versions.map(({ endMs, hasExtras: _, ...version }) => ({
      ...version,
      expiresAtMs: version.kind === KeyChange.Put ? endMs : 0,
    }));
    return this.withRetries(async () => {
      const outcomes = await this.deps.client.ordered.replay(this.bucket, after, replayedVersions);
      const count = outcomes.findIndex(({ ok }) => !ok);
      const failedOutcome = outcomes[count];
      if (failedOutcome?.ok !== false) return { count: versions.length };
      if (!isRetryable(failedOutcome.error)) return { count, error: failedOutcome.error };
      if (count === 0) throw failedOutcome.error;
      return { count };
    });
  }

  /** Does nothing if the bucket's revision is not `after`. */
  async skipToRevision(after: number, revision: number): Promise<void> {
    await this.withRetries(() => this.deps.client.ordered.skip(this.bucket, after, revision)).catch(
      (error: unknown) => {
        if (!isRingraftError(error, 'CONFLICT')) throw error;
      },
    );
  }

  /**
   * Replaces all versions of each key, which are given in ascending order. Does nothing, and returns false, unless the
   * bucket's newest revision is `revision`.
   */
  replaceKeyVersions(revision: number, keys: readonly (readonly SourceVersion[])[]): Promise<boolean> {
    const restoredKeys = keys.map((versions) => {
      const { key, kind, endMs } = versions.at(-1) as SourceVersion;
      return { key, versions: versions.toReversed(), floor: 0, expiresAtMs: kind === KeyChange.Put ? endMs : 0 };
    });
    return this.withRetries(async () => {
      // A restore has no condition of its own.
      if ((await this.targetHead()).revision !== revision) return false;
      const outcomes = await this.deps.client.restoreMany(this.bucket.name, restoredKeys);
      for (const outcome of outcomes) if (!outcome.ok) throw outcome.error;
      return true;
    });
  }

  /** The only failures among the outcomes are conflicts. */
  trim(trims: readonly VersionTrim[]): Promise<readonly Settled<number>[]> {
    return this.withRetries(async () => {
      const outcomes = await this.deps.client.ordered.trim(this.bucket, trims);
      for (const outcome of outcomes)
        if (!outcome.ok && !isRingraftError(outcome.error, 'CONFLICT')) throw outcome.error;
      return outcomes;
    });
  }
}
