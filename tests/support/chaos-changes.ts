/**
 * The watch stream of the in-memory store: the current state, then each change. It can inject faults into the stream.
 */
import { pause } from '../../src/base/index.js';
import type { Changes, ChangesConnection, Watched } from '../../src/client/connection/index.js';
import { type ChaosStore, watchedKeys } from './chaos-store.js';

const lookEveryMs = 100;

type Page = Awaited<ReturnType<Changes['next']>>;

class StoreChanges implements Changes {
  private isClosed = false;
  private confirms = 0;
  private confirmed = 0;

  constructor(
    private readonly store: ChaosStore,
    private readonly host: string,
    private readonly watched: Watched,
    public since: string | undefined,
  ) {}

  private isWatched(key: string): boolean {
    const prefix = this.watched.prefix.toString();
    return key.startsWith(watchedKeys) && (this.watched.isExact ? key === prefix : key.startsWith(prefix));
  }

  async next(): Promise<Page> {
    const { since } = this;
    for (;;) {
      await pause(this.store.clock, lookEveryMs);
      if (this.isClosed) throw new Error('closed');
      const isAsked = this.confirms > this.confirmed;
      const place = since === undefined ? 0 : Number(since);
      const isNew = since === undefined || isAsked || this.store.changes.length > place;
      if (isNew && !this.store.silent.has(this.host)) return this.page(since === undefined ? undefined : place);
    }
  }

  private page(place: number | undefined): Page {
    const { store } = this;
    const all = place === undefined ? store.entries(watchedKeys) : store.changes.slice(place);
    const told = all.filter(({ key }) => this.isWatched(key));
    const kept = place === undefined ? told : told.filter(() => !store.lies('silentChange'));
    const [first] = kept;
    const earlier =
      first &&
      store.versionsOf(first.key).findLast(({ value, revision }) => {
        return value !== undefined && revision < first.version.revision;
      });
    const back = earlier !== undefined && store.lies('changeBack') ? [{ key: first?.key ?? '', version: earlier }] : [];
    this.since = String(store.changes.length);
    this.confirmed = this.confirms;
    const changes = [...kept, ...back].map(({ key, version: { value, revision, isOver } }) => ({
      op: value !== undefined ? ('put' as const) : isOver ? ('expire' as const) : ('del' as const),
      key: Buffer.from(key),
      value,
      revision,
      expiresAtMs: 0,
    }));
    return { changes, since: this.since, isCaughtUp: true, isReset: false, confirms: this.confirms };
  }

  confirm(): number {
    return ++this.confirms;
  }

  close(): void {
    this.isClosed = true;
  }
}

export const changesOf = (store: ChaosStore, host: string): ChangesConnection => ({
  read: (watched, since) => new StoreChanges(store, host, watched, since),
  readForSite() {
    throw new RangeError('a store has one site');
  },
  describe: async () => undefined,
  close: async () => {},
});
