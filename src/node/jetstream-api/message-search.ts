/** Finds the messages of an ordered bucket by their time, or by a filter with wildcards. */
import { RingraftError } from '../../base/index.js';
import {
  type KeyFilter,
  type KeyVersion,
  positionAfter,
  type VersionPage,
  type VersionQuery,
} from '../../protocol/wire/index.js';
import { type OrderedBucket, retainedVersions } from '../watch/index.js';
import { everyKey, hasLineBreak, messagesIn, readMs, selectionIn } from './messages.js';
import type { StreamParts } from './streams.js';

/** The revisions before the newest in which the last match is looked for first. */
const firstWindow = 256;

/** The reads of one request, which share its deadline. Methods reject with a RingraftError. */
export class MessageSearch {
  private readonly endsMs: number;

  constructor(
    private readonly parts: Pick<StreamParts, 'ordered' | 'clock'>,
    readonly bucket: OrderedBucket,
  ) {
    this.endsMs = parts.clock.nowMs() + readMs;
  }

  get isHalfOver(): boolean {
    return this.parts.clock.nowMs() >= this.endsMs - readMs / 2;
  }

  async newestRevision(): Promise<number> {
    const query = { ...retainedVersions, maxCount: 0 };
    return (await this.parts.ordered.read(this.bucket, everyKey, query, readMs)).head.revision;
  }

  /** Yields pages with only the matching messages, until one reaches the bucket's newest revision. */
  async *pages(filter: KeyFilter | undefined, first: Partial<VersionQuery>): AsyncGenerator<VersionPage> {
    const selection = filter === undefined ? everyKey : selectionIn(filter);
    const selects = (key: string): boolean => filter === undefined || (filter.matches(key) && !hasLineBreak(key));
    const after = Math.min(first.after ?? 0, 2 ** 48);
    for (let query = { ...retainedVersions, ...first, after }; ; ) {
      if (this.parts.clock.nowMs() >= this.endsMs)
        throw new RingraftError(
          'TIMEOUT',
          'the search timed out; use subjects that share a longer prefix before any wildcard',
        );
      const page = await this.parts.ordered.read(this.bucket, selection, query, readMs);
      // A first page diverges only if it begins beyond the newest revision.
      if (page.isDiverged && query.after === after) return;
      if (page.isDiverged) throw new RingraftError('BUSY', 'the bucket was rolled back during the read; retry');
      const versions = messagesIn(page, this.bucket).filter(({ key }) => selects(key.toString()));
      yield { ...page, versions };
      if (page.upTo >= page.head.revision) return;
      // A search for one message begins with the smallest page.
      query = { ...query, ...positionAfter(page), maxCount: Math.min(query.maxCount * 16, retainedVersions.maxCount) };
    }
  }

  /** The message with exactly this revision. */
  async at(revision: number): Promise<KeyVersion | undefined> {
    for await (const { versions } of this.pages(undefined, { after: revision - 1, maxCount: 1 }))
      return versions.find((version) => version.revision === revision);
    return undefined;
  }

  /** The first match from `revision` on. */
  async first(filter: KeyFilter | undefined, revision: number, withoutValues = false): Promise<KeyVersion | undefined> {
    for await (const { versions } of this.pages(filter, { after: revision - 1, maxCount: 1, withoutValues }))
      if (versions.length > 0) return versions[0];
    return undefined;
  }

  /** The last match, and the bucket's newest revision at that moment. It searches backwards in growing steps. */
  async last(filter: KeyFilter, withoutValues = false): Promise<{ version: KeyVersion | undefined; upTo: number }> {
    let upTo = await this.newestRevision();
    for (let window = firstWindow; ; window *= 4) {
      const after = Math.max(0, upTo - window);
      let version: KeyVersion | undefined;
      for await (const page of this.pages(filter, { after, isNewestOnly: true, withoutValues })) {
        version = page.versions.at(-1) ?? version;
        upTo = page.upTo;
      }
      if (version !== undefined || after === 0) return { version, upTo };
    }
  }

  /** The revision of the first message that was written at or after a time, or else the bucket's next revision. */
  async revisionAt(timeMs: number): Promise<number> {
    let high = (await this.newestRevision()) + 1;
    let found = high;
    // Times never decrease. Every message below `low` is older, and none lies between `high` and `found`.
    for (let low = 1; low < high; ) {
      const middle = Math.floor((low + high) / 2);
      const version = await this.first(undefined, middle, true);
      if (version !== undefined && version.writtenAtMs < timeMs) low = version.revision + 1;
      else [high, found] = [middle, Math.min(found, version?.revision ?? found)];
    }
    return found;
  }
}
