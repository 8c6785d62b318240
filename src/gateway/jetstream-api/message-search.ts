/** Finds the messages of an ordered bucket by their time, or by a filter with wildcards. */
import { RingraftError } from '../../base/index.js';
import { type OrderedBucket, retainedVersionsQuery } from '../../node/watch/index.js';
import {
  isHiddenLockChange,
  type KeyFilter,
  type OrderedKeyVersion,
  positionAfter,
  type VersionPage,
  type VersionQuery,
} from '../../protocol/wire/index.js';
import { allKeysSelection, hasLineBreak, narrowSelectionOf, readTimeoutMs, visibleMessagesIn } from './messages.js';
import type { JetStreamDeps } from './streams.js';

/** The revisions before the newest in which the last match is looked for first. */
const initialSearchWindow = 256;

/** The reads of one request, which share its deadline. Methods reject with a RingraftError. */
export class MessageSearch {
  private readonly deadlineMs: number;

  constructor(
    private readonly deps: Pick<JetStreamDeps, 'orderedReads' | 'clock'>,
    readonly bucket: OrderedBucket,
  ) {
    this.deadlineMs = deps.clock.nowMs() + readTimeoutMs;
  }

  get isHalfTimeUsed(): boolean {
    return this.deps.clock.nowMs() >= this.deadlineMs - readTimeoutMs / 2;
  }

  async newestRevision(): Promise<number> {
    const query = { ...retainedVersionsQuery, maxCount: 0 };
    return (await this.deps.orderedReads.read(this.bucket, allKeysSelection, query, readTimeoutMs)).head.revision;
  }

  /** Yields pages with only the matching messages, until one reaches the bucket's newest revision. `laterQuery` applies from the second page on. */
  async *pages(
    filter: KeyFilter | undefined,
    initialQuery: Partial<VersionQuery>,
    laterQuery: Partial<VersionQuery> = {},
  ): AsyncGenerator<VersionPage> {
    const selection = filter === undefined ? allKeysSelection : narrowSelectionOf(filter);
    const isSelected = (key: string): boolean => filter === undefined || (filter.matches(key) && !hasLineBreak(key));
    const after = Math.min(initialQuery.after ?? 0, 2 ** 48);
    for (let query = { ...retainedVersionsQuery, ...initialQuery, after }; ;) {
      if (this.deps.clock.nowMs() >= this.deadlineMs)
        throw new RingraftError(
          'TIMEOUT',
          'the search timed out; use subjects that share a longer prefix before any wildcard',
        );
      const page = await this.deps.orderedReads.read(this.bucket, selection, query, readTimeoutMs);
      // A first page diverges only if it begins beyond the newest revision.
      if (page.isDiverged && query.after === after) return;
      if (page.isDiverged) throw new RingraftError('BUSY', 'the bucket was rolled back during the read; retry');
      const versions = visibleMessagesIn(page, this.bucket).filter(
        (version) => isSelected(version.key.toString()) && !isHiddenLockChange(selection.prefix, version),
      );
      yield { ...page, versions };
      if (page.upTo >= page.head.revision) return;
      // A search for one message begins with the smallest page.
      query = {
        ...query,
        ...positionAfter(page),
        maxCount: Math.min(query.maxCount * 16, retainedVersionsQuery.maxCount),
        ...laterQuery,
      };
    }
  }

  /** The message with exactly this revision. */
  async messageAt(revision: number): Promise<OrderedKeyVersion | undefined> {
    for await (const { versions } of this.pages(undefined, { after: revision - 1, maxCount: 1 }))
      return versions.find((version) => version.revision === revision);
    return undefined;
  }

  /** The first match from `revision` on. */
  async firstMatch(
    filter: KeyFilter | undefined,
    revision: number,
    withoutValues = false,
  ): Promise<OrderedKeyVersion | undefined> {
    for await (const { versions } of this.pages(filter, { after: revision - 1, maxCount: 1, withoutValues }))
      if (versions.length > 0) return versions[0];
    return undefined;
  }

  /** The last match, and the bucket's newest revision at that moment. It searches backwards in growing steps. */
  async lastMatch(
    filter: KeyFilter,
    withoutValues = false,
  ): Promise<{ version: OrderedKeyVersion | undefined; upTo: number }> {
    let upTo = await this.newestRevision();
    for (let window = initialSearchWindow; ; window *= 4) {
      const after = Math.max(0, upTo - window);
      let version: OrderedKeyVersion | undefined;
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
    let foundRevision = high;
    // Times never decrease. Every message below `low` is older, and none lies between `high` and `foundRevision`.
    for (let low = 1; low < high;) {
      const middle = Math.floor((low + high) / 2);
      const version = await this.firstMatch(undefined, middle, true);
      if (version !== undefined && version.writtenAtMs < timeMs) low = version.revision + 1;
      else [high, foundRevision] = [middle, Math.min(foundRevision, version?.revision ?? foundRevision)];
    }
    return foundRevision;
  }
}
