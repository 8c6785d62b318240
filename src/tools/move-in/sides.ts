/** The two buckets of a move, as the copy and the comparison read and write them. Every call is retried while that may help. */
import { type Clock, hasCode, isRingraftError, pause, RingraftError, unavailableCodes } from '../../base/index.js';
import type { RingraftClient, Settled } from '../../client/core/index.js';
import { orderedCallsOf, type Trim } from '../../client/routing/index.js';
import type { JetStreamInfo, JetStreamStream } from '../../protocol/transport/index.js';
import { type BucketHead, KeyChange, type MapBucket, type VersionPage } from '../../protocol/wire/index.js';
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
/** How long a read waits if the messages that it expects have been removed. */
const removedWaitMs = 500;
const maxEmptyReads = 5;
const maxPageVersions = 4096;

/** A replay and a trim may be repeated even if their outcome is unknown. */
const isRetryable = (error: unknown): error is RingraftError => hasCode(error, unavailableCodes, 'SESSION_EXPIRED');

export class Sides {
  private readonly translation: Translation;

  constructor(
    private readonly parts: SidesParts,
    readonly bucket: MapBucket,
    { config }: JetStreamInfo,
  ) {
    const root = `$KV.${parts.stream.name.slice('KV_'.length)}.`;
    this.translation = { root, allowsTtl: config.allow_msg_ttl === true, rules: bucket };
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
    return this.retrying(() => this.sourcePage(after, waitMs));
  }

  /** For a source whose last revision is known to be above `after`. The page's `upTo` is above it too. */
  readSource(after: number): Promise<SourcePage> {
    const { stream } = this.parts;
    return this.retrying(async () => {
      // After a lost or skipped message, the next read has a new consumer.
      for (let read = 0; read < maxEmptyReads; read++) {
        const page = await this.sourcePage(after, removedWaitMs);
        if (page.upTo > after) return page;
      }
      throw new RingraftError('TIMEOUT', `JetStream sends nothing of ${stream.name} after revision ${after}`);
    });
  }

  private async sourcePage(after: number, waitMs: number): Promise<SourcePage> {
    const { messages, upTo } = await this.parts.stream.read(after, waitMs);
    return { versions: messages.map((message) => versionOf(message, this.translation)), upTo };
  }

  /** Rejects with CONFLICT once the bucket has a write of its own. */
  async readTarget(after: number, maxCount = maxPageVersions): Promise<VersionPage> {
    const page = await this.retrying(() => orderedCallsOf(this.parts.client).versions(this.bucket, after, maxCount));
    checkCopy(this.bucket, page.head);
    if (!page.isDiverged) return page;
    throw new RingraftError('CONFLICT', `bucket ${this.bucket.name} was rolled back meanwhile`);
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

  /** The only failures among the outcomes are conflicts. */
  trim(trims: readonly Trim[]): Promise<readonly Settled<number>[]> {
    return this.retrying(async () => {
      const outcomes = await orderedCallsOf(this.parts.client).trim(this.bucket, trims);
      for (const one of outcomes) if (!one.ok && !isRingraftError(one.error, 'CONFLICT')) throw one.error;
      return outcomes;
    });
  }
}
