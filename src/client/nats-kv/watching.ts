/**
 * Changes of keys, by one waiting request after another: each answer says where the next one goes on, at any node.
 *
 * Invariants:
 * 1. What a program has seen of a key is in order, and ends with the key's newest state. States in between may be left out.
 * 2. Where nodes have forgotten which keys went (`reset`), a program is told of them all the same, or that it has to begin anew.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { bytesOf, type Change, operations } from './changes.js';
import type { Stored } from './entries.js';
import { isDenied, isStoreError, JetStreamApiError, refused } from './errors.js';
import { unlessAborted } from './iteration.js';
import type { KeyFilter } from './keys.js';
import type { Page, WatchRequests } from './watch-requests.js';

const retryMs = 250;
const maxBusyRetries = 20;
/** Beyond it a program that was cut off for an hour has to begin anew. */
const maxKnownKeys = 100_000;

const closed = /^(CONNECTION_CLOSED|CONNECTION_DRAINING|ClosedConnectionError|DrainingConnectionError)$/;

/** The program has closed its connection; both clients say it in their own way. */
function isClosed(error: unknown): boolean {
  const { code, name, cause } = error as { readonly code?: unknown; readonly name?: unknown; readonly cause?: unknown };
  return closed.test(String(code)) || closed.test(String(name)) || (cause instanceof Error && isClosed(cause));
}

/** It would be the same again. Everything else passes: nodes and servers come back. */
const isFinal = (error: unknown): boolean =>
  isDenied(error) || (error instanceof JetStreamApiError && error.status < 500);

type KnownChange = Change & { readonly key: string };

/** Keys that a program takes for being there, with what it knows of them. */
class KnownKeys {
  private revisions: Map<string, number> | undefined = new Map();
  /** Those that were not told again since a reset. */
  private doubtful: Map<string, number> | undefined;

  note({ op, key, revision }: KnownChange): void {
    this.doubtful?.delete(key);
    if (op === 'put') this.revisions?.set(key, revision);
    else this.revisions?.delete(key);
    if ((this.revisions?.size ?? 0) > maxKnownKeys) this.revisions = undefined;
  }

  reset(): void {
    if (this.revisions === undefined) {
      throw refused('the watch was away for too long, and nobody knows which keys went meanwhile: watch again');
    }
    this.doubtful = new Map([...this.revisions, ...(this.doubtful ?? [])]);
    this.revisions = new Map();
  }

  /** Everything was told that is there. */
  *takeGone(): Generator<KnownChange> {
    for (const [key, revision] of this.doubtful ?? []) yield { op: 'del', key, revision };
    this.doubtful = undefined;
  }
}

/** After a loss of nodes, servers or the way to them it goes on where it was. undefined: nobody listens any more. */
async function nextPage(requests: WatchRequests, since: string, signal: AbortSignal): Promise<Page | undefined> {
  for (let failures = 0; !signal.aborted; failures++) {
    try {
      return await unlessAborted(requests.pageAfter(since), signal);
    } catch (error) {
      if (isClosed(error)) return undefined;
      if (isFinal(error)) throw error;
      if (failures > 0) await unlessAborted(sleep(retryMs), signal);
    }
  }
  return undefined;
}

export type Told = Omit<Stored, 'bytes'> & {
  /** undefined: it was too long to be told, and is to be read. */
  readonly bytes: Uint8Array | undefined;
  readonly isUpdate: boolean;
  readonly delta: number;
};

export type Beginning = {
  readonly since: string;
  /** What was there, as far as the first answer tells it. */
  readonly first: Page | undefined;
};

/** The first node may hear no leader, or be silent: the second request goes to more than one. A node that is busy with other watchers is waited for. */
async function openingPage(requests: WatchRequests, since: string | undefined, isUpdatesOnly = false): Promise<Page> {
  for (let failures = 0; ; failures++) {
    try {
      return await requests.pageAfter(since, isUpdatesOnly);
    } catch (error) {
      if (isClosed(error) || isFinal(error) || failures >= (isStoreError(error, 'BUSY') ? maxBusyRetries : 1))
        throw error;
      if (failures > 0) await sleep(retryMs);
    }
  }
}

/** Once it resolves nothing is missed, however late somebody reads. */
export async function beginWatch(requests: WatchRequests, isUpdatesOnly: boolean): Promise<Beginning> {
  let page = await openingPage(requests, undefined, isUpdatesOnly);
  if (!isUpdatesOnly) return { since: page.since, first: page };
  while (!page.caughtUp) page = await openingPage(requests, page.since);
  return { since: page.since, first: undefined };
}

/** `onCaughtUp`: everything was told that was there. */
export async function* watched(
  requests: WatchRequests,
  filter: KeyFilter,
  { since: begunAt, first }: Beginning,
  signal: AbortSignal,
  onCaughtUp: () => void,
): AsyncGenerator<Told> {
  const known = new KnownKeys();
  let isCaughtUp = first === undefined;
  if (isCaughtUp) onCaughtUp();
  let since = begunAt;
  for (let page = first; ; page = undefined) {
    page ??= await nextPage(requests, since, signal);
    if (page === undefined) return;
    const { events, caughtUp, reset } = page;
    if (reset === true) known.reset();
    const changes = events.flatMap(({ key, ...change }) =>
      key !== undefined && filter.matches(key) ? { ...change, key } : [],
    );
    for (const change of changes) known.note(change);
    const all = caughtUp ? [...changes, ...known.takeGone()] : changes;
    for (const [at, change] of all.entries()) {
      const { op, key: rawKey, revision } = change;
      const left = all.length - 1 - at + (caughtUp ? 0 : 1);
      const told = { rawKey, revision, operation: operations[op], bytes: bytesOf(change) };
      yield { ...told, isUpdate: isCaughtUp, delta: isCaughtUp ? 0 : left };
    }
    ({ since } = page);
    if (!caughtUp || isCaughtUp) continue;
    isCaughtUp = true;
    onCaughtUp();
  }
}
