/**
 * The entries of one consumer, across restores of its bucket and resets of its watch. JetStream has no message for
 * either, and some clients ignore every status. So the consumer delivers the newest entry of every key again, and then a
 * deletion for each key that it has delivered and that is gone.
 *
 * Invariant: if the bucket was replaced and the consumer does not know all keys that its client has, it ends as if the
 * bucket had been removed.
 */
import { isRingraftError, RingraftError } from '../../../base/index.js';
import type { MapBucket } from '../../../protocol/wire/index.js';
import { isOrdered } from '../../watch/index.js';
import type { Source, SourceParts } from './base-source.js';
import type { Entry } from './entries.js';
import { KnownKeys, type KnownKeysPool } from './known-keys.js';
import { OrderedSource } from './ordered-source.js';
import type { ConsumerSettings } from './settings.js';
import { EntrySource } from './source.js';

export type ContinuingParts = SourceParts & { readonly knownKeys: KnownKeysPool };

const deletionsPerPage = 1024;

const sourceOf = (parts: SourceParts, bucket: MapBucket, settings: ConsumerSettings): Source =>
  isOrdered(bucket) ? new OrderedSource(parts, bucket, settings) : new EntrySource(parts, bucket, settings);

export class ContinuingSource implements Source {
  private source: Source;
  private readonly known: KnownKeys;
  /** Whether the source is listing the keys again. */
  private isRelisting = false;
  /** The keys whose deletion is yet to be returned. */
  private gone: string[] = [];
  private highestRevision = 0;
  private isClosed = false;

  constructor(
    private readonly parts: ContinuingParts,
    private bucket: MapBucket,
    private readonly settings: ConsumerSettings,
  ) {
    const { start, startRevision } = settings;
    this.source = sourceOf(parts, bucket, settings);
    this.known = new KnownKeys(parts.knownKeys);
    if (start === 'nothing' || (start === 'resumed' && startRevision > 1 && isOrdered(bucket))) this.known.forget();
  }

  get pending(): number {
    return Math.max(this.source.pending + this.gone.length, Number(this.isRelisting));
  }

  get heldBytes(): number {
    return this.source.heldBytes;
  }

  open(): Promise<void> {
    return this.source.open();
  }

  async hasMore(): Promise<boolean> {
    return this.pending > 0 || this.source.hasMore();
  }

  async next(): Promise<readonly Entry[] | undefined> {
    if (this.gone.length > 0) return this.nextDeletions();
    const entries = await this.source.next();
    if (entries === undefined && !(await this.startOver())) return undefined;
    this.known.note(entries ?? []);
    this.highestRevision = (entries ?? []).reduce((max, { revision }) => Math.max(max, revision), this.highestRevision);
    if (this.isRelisting && this.source.pending === 0) {
      if (this.known.isForgotten) throw this.replaced();
      this.gone = this.known.unlisted;
      this.isRelisting = false;
    }
    return entries ?? [];
  }

  private nextDeletions(): readonly Entry[] {
    const { source } = this;
    // A client resumes after the last revision that it has got, so this must be a position in the new history.
    const revision = source instanceof OrderedSource ? source.position : this.highestRevision;
    const deletion = { op: 'del', revision, value: undefined, valueBytes: 0 } as const;
    const writtenAtMs = Math.floor(this.parts.clock.wallMs());
    const entries = this.gone.splice(0, deletionsPerPage).map((key) => ({ ...deletion, key, writtenAtMs }));
    this.known.note(entries);
    return entries;
  }

  /** Returns false if the client must resume with a new consumer. Rejects with NOT_FOUND if that might not be enough. */
  private async startOver(): Promise<boolean> {
    const { parts, known } = this;
    let isReplaced = false;
    try {
      const bucket = await parts.client.bucketNamed(this.bucket.name);
      isReplaced = bucket.id !== this.bucket.id;
      if (!known.isForgotten && bucket.merging === undefined) {
        await this.listAgain(bucket);
        return true;
      }
    } catch (error) {
      if (!isRingraftError(error) || error.code === 'NOT_FOUND') throw error;
    }
    if (isReplaced) throw this.replaced();
    return false;
  }

  private async listAgain(bucket: MapBucket): Promise<void> {
    this.isRelisting = true;
    this.known.beginListing();
    this.source.close();
    this.bucket = bucket;
    this.source = sourceOf(this.parts, bucket, { ...this.settings, start: 'newest' });
    // The source goes on opening if the consumer ends meanwhile.
    await this.source.open().finally(() => this.isClosed && this.source.close());
  }

  private replaced(): RingraftError {
    return new RingraftError('NOT_FOUND', `bucket ${this.bucket.name} was replaced`);
  }

  close(): void {
    this.isClosed = true;
    this.source.close();
    this.known.forget();
  }
}
