/** The two buckets of a move, as the copy and the comparison read and write them. Every call is retried while that may help. */
import {
  type Clock,
  hasCode,
  isRingraftError,
  pause,
  RingraftError,
  supports,
  unavailableCodes,
} from '../../base/index.js';
import type { RingraftClient, Settled } from '../../client/core/index.js';
import { orderedCallsOf, type Trim } from '../../client/routing/index.js';
import {
  type JetStreamInfo,
  type JetStreamStream,
  readNextPage,
  type StreamPage,
} from '../../protocol/transport/index.js';
import {
  type BucketHead,
  KeyChange,
  type MapBucket,
  usualMarkerTtlMs,
  type VersionPage,
} from '../../protocol/wire/index.js';
import { type SourceVersion, type Translation, versionOf } from './source-versions.js';
import { checkCopy } from './target-bucket.js';

export type SidesParts = {
  readonly client: RingraftClient;
  readonly stream: JetStreamStream;
  readonly clock: Clock;
  /** How long a call is retried, and a read may make no progress. */
  readonly stallMs: () => number;
  /** Ends the move at the next call, with CLOSED. */
  readonly stop: AbortSignal;
  /** Called for the first failure of a call. */
  readonly onRetry: (error: RingraftError) => void;
};

export type SourcePage = { readonly versions: readonly SourceVersion[]; readonly upTo: number };

const retryMs = 250;
const maxPageVersions = 4096;

/** A replay and a trim may be repeated even if their outcome is unknown. */
const isRetryable = (error: unknown): error is RingraftError => hasCode(error, unavailableCodes, 'SESSION_EXPIRED');

export class Sides {
  private readonly translation: Translation;

  constructor(
    private readonly parts: SidesParts,
    readonly bucket: MapBucket,
    { config }: JetStreamInfo,
    level: number,
  ) {
    const root = `$KV.${parts.stream.name.slice('KV_'.length)}.`;
    const { ttlMs, markerTtlMs = usualMarkerTtlMs(ttlMs) } = bucket;
    const keepsTraits = supports(level, 'versionTraits');
    this.translation = { root, allowsTtl: config.allow_msg_ttl === true, ttlMs, markerTtlMs, keepsTraits };
  }

  private async retrying<T>(call: () => Promise<T>): Promise<T> {
    const { clock, stallMs, stop, onRetry } = this.parts;
    for (let failedMs: number | undefined; ; await pause(clock, retryMs)) {
      if (stop.aborted) throw new RingraftError('CLOSED', 'interrupted');
      try {
        return await call();
      } catch (error) {
        if (!isRetryable(error) || clock.nowMs() - (failedMs ?? clock.nowMs()) > stallMs()) throw error;
        if (failedMs === undefined) onRetry(error);
        failedMs ??= clock.nowMs();
      }
    }
  }

  sourceInfo(): Promise<JetStreamInfo> {
    return this.retrying(() => this.parts.stream.info());
  }

  /** The page is empty if the source gets no message within `waitMs`. */
  awaitSource(after: number, waitMs: number): Promise<SourcePage> {
    return this.sourcePage(() => this.parts.stream.read(after, waitMs));
  }

  /** For a source whose last revision is known to be above `after`. The page's `upTo` is above it too. */
  readSource(after: number): Promise<SourcePage> {
    return this.sourcePage(() => readNextPage(this.parts.stream, after));
  }

  private async sourcePage(read: () => Promise<StreamPage>): Promise<SourcePage> {
    const { messages, upTo } = await this.retrying(read);
    return { versions: messages.map((message) => versionOf(message, this.translation)), upTo };
  }

  /** Rejects with CONFLICT once the bucket has a write of its own. */
  async readTarget(after: number, maxCount = maxPageVersions): Promise<VersionPage> {
    const page = await this.retrying(() => orderedCallsOf(this.parts.client).versions(this.bucket, after, maxCount));
    checkCopy(this.bucket, page.head);
    if (!page.isDiverged) return page;
    throw new RingraftError('CONFLICT', `bucket ${this.bucket.name} was rolled back during the copy. Run this again`);
  }

  async targetHead(): Promise<BucketHead> {
    return (await this.readTarget(0, 0)).head;
  }

  /** Returns the number of leading versions that are known to be written, and the error of the next one. */
  replay(after: number, versions: readonly SourceVersion[]): Promise<{ count: number; error?: Error }> {
    const replayed = versions.map(({ endMs, hasExtras: _, ...version }) => ({
      ...version,
      expiresAtMs: version.kind === KeyChange.Put ? endMs : 0,
    }));
    return this.retrying(async () => {
      const outcomes = await orderedCallsOf(this.parts.client).replay(this.bucket, after, replayed);
      const count = outcomes.findIndex(({ ok }) => !ok);
      const failed = outcomes[count];
      if (failed?.ok !== false) return { count: versions.length };
      if (!isRetryable(failed.error)) return { count, error: failed.error };
      if (count === 0) throw failed.error;
      return { count };
    });
  }

  /** Does nothing if the bucket's revision is not `after`. */
  async skip(after: number, revision: number): Promise<void> {
    await this.retrying(() => orderedCallsOf(this.parts.client).skip(this.bucket, after, revision)).catch(
      (error: unknown) => {
        if (!isRingraftError(error, 'CONFLICT')) throw error;
      },
    );
  }

  /**
   * Replaces all versions of each key, which are given in ascending order. Does nothing, and returns false, unless the
   * bucket's newest revision is `revision`.
   */
  replace(revision: number, keys: readonly (readonly SourceVersion[])[]): Promise<boolean> {
    const restored = keys.map((versions) => {
      const { key, kind, endMs } = versions.at(-1) as SourceVersion;
      return { key, versions: versions.toReversed(), floor: 0, expiresAtMs: kind === KeyChange.Put ? endMs : 0 };
    });
    return this.retrying(async () => {
      // A restore has no condition of its own.
      if ((await this.targetHead()).revision !== revision) return false;
      const outcomes = await this.parts.client.restoreMany(this.bucket.name, restored);
      for (const one of outcomes) if (!one.ok) throw one.error;
      return true;
    });
  }

  /** The only failures among the outcomes are conflicts. */
  trim(trims: readonly Trim[]): Promise<readonly Settled<number>[]> {
    return this.retrying(async () => {
      const outcomes = await orderedCallsOf(this.parts.client).trim(this.bucket, trims);
      for (const one of outcomes) if (!one.ok && !isRingraftError(one.error, 'CONFLICT')) throw one.error;
      return outcomes;
    });
  }
}
