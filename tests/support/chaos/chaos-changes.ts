/**
 * The watch stream of the in-memory store: the current state, then each change. It can inject faults into the stream.
 */
import { pause } from '../../../src/base/index.js';
import type { ChangePageReader, ChangesConnection, WatchedKeyRange } from '../../../src/client/connection/index.js';
import { type ChaosStore, watchedPrefix } from './chaos-store.js';

const pollIntervalMs = 100;

type StoreChangePage = Awaited<ReturnType<ChangePageReader['next']>>;

class StoreChanges implements ChangePageReader {
  private isClosed = false;
  private confirms = 0;
  private answeredConfirms = 0;

  constructor(
    private readonly store: ChaosStore,
    private readonly host: string,
    private readonly watched: WatchedKeyRange,
    public since: string | undefined,
  ) {}

  private isWatched(key: string): boolean {
    const prefix = this.watched.prefix.toString();
    return key.startsWith(watchedPrefix) && (this.watched.isExact ? key === prefix : key.startsWith(prefix));
  }

  async next(): Promise<StoreChangePage> {
    const { since } = this;
    for (;;) {
      await pause(this.store.clock, pollIntervalMs);
      if (this.isClosed) throw new Error('closed');
      const isConfirmRequested = this.confirms > this.answeredConfirms;
      const position = since === undefined ? 0 : Number(since);
      const hasUpdates = since === undefined || isConfirmRequested || this.store.changes.length > position;
      if (hasUpdates && !this.store.silentHosts.has(this.host))
        return this.page(since === undefined ? undefined : position);
    }
  }

  private page(position: number | undefined): StoreChangePage {
    const { store } = this;
    const allChanges = position === undefined ? store.entries(watchedPrefix) : store.changes.slice(position);
    const watchedChanges = allChanges.filter(({ key }) => this.isWatched(key));
    const deliveredChanges =
      position === undefined ? watchedChanges : watchedChanges.filter(() => !store.triggersBug('silentChange'));
    const [firstChange] = deliveredChanges;
    const earlierVersion =
      firstChange &&
      store.versionsOf(firstChange.key).findLast(({ value, revision }) => {
        return value !== undefined && revision < firstChange.version.revision;
      });
    const staleChanges =
      earlierVersion !== undefined && store.triggersBug('changeBack')
        ? [{ key: firstChange?.key ?? '', version: earlierVersion }]
        : [];
    this.since = String(store.changes.length);
    this.answeredConfirms = this.confirms;
    const changes = [...deliveredChanges, ...staleChanges].map(({ key, version: { value, revision, isExpired } }) => ({
      op: value !== undefined ? ('put' as const) : isExpired ? ('expire' as const) : ('del' as const),
      key: Buffer.from(key),
      value,
      revision,
      expiresAtMs: 0,
    }));
    return { changes, since: this.since, isCaughtUp: true, isReset: false, confirms: this.confirms };
  }

  requestCatchUpCheck(): number {
    return ++this.confirms;
  }

  close(): void {
    this.isClosed = true;
  }
}

export const changesOf = (store: ChaosStore, host: string): ChangesConnection => ({
  openReader: (watched, since) => new StoreChanges(store, host, watched, since),
  openSiteReader() {
    throw new RangeError('a store has one site');
  },
  describe: async () => ({ nowMs: 0 }),
  close: async () => {},
});
