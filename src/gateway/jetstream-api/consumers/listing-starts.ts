/**
 * Lets the consumers that open together with the same settings share the start of their listing: its reads, its count and
 * its pin. The instances of a program often start at the same moment, and a leader keeps only so many pins.
 *
 * Invariant: a start that a consumer gets was begun after its request, so the listing has every write acknowledged before.
 */
import { type Clock, withDeadline } from '../../../base/index.js';
import type { VersionQuery } from '../../../protocol/wire/index.js';
import type { ConsumerEntry } from './entries.js';

export type ListingStart = {
  /** The query for the page that follows `entries`. */
  readonly query: VersionQuery;
  readonly entries: readonly ConsumerEntry[];
  readonly isCaughtUp: boolean;
  /** The expected number of entries in the whole listing. */
  readonly expectedCount: number;
  readonly listedAtMs: number;
};

/** `pinUsers` counts the consumers that have yet to release the pin of `query`. */
type SharedStart = ListingStart & { readonly pinUsers: { count: number } };

type Group = { readonly pinUsers: { count: number }; readonly start: Promise<ListingStart> };

/** A slow start must not use up the time of the consumers behind it. */
const maxWaitMs = 500;

export class ListingStarts {
  private readonly running = new Map<string, Group>();
  private readonly waiting = new Map<string, Group>();

  constructor(private readonly clock: Clock) {}

  /** Calls with the same `key` must have an equivalent `read`. */
  async share(key: string, read: () => Promise<ListingStart>): Promise<SharedStart> {
    const { pinUsers, start } = this.waiting.get(key) ?? this.newGroup(key, read);
    pinUsers.count++;
    return { ...(await start), pinUsers };
  }

  private newGroup(key: string, read: () => Promise<ListingStart>): Group {
    const earlierEnd = this.running.get(key)?.start.catch(() => {});
    const turn = earlierEnd ? withDeadline<unknown>(this.clock, maxWaitMs, earlierEnd, undefined) : Promise.resolve();
    const start = turn.then(() => {
      this.waiting.delete(key);
      this.running.set(key, group);
      return read().finally(() => this.running.get(key) === group && this.running.delete(key));
    });
    const group: Group = { pinUsers: { count: 0 }, start };
    this.waiting.set(key, group);
    return group;
  }
}
