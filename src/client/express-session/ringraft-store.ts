/**
 * A session store for express-session.
 *
 * Invariants:
 * 1. A touch changes only the TTL, so it cannot bring back a destroyed session.
 * 2. A touch has no effect if another request has saved the session since this one read or saved it.
 * 3. A session that was read or saved is saved again only if it still exists, so a slow request cannot undo a logout.
 */
import { type SessionData, Store as SessionStore } from 'express-session';
import {
  checkArgument,
  checkedOptions,
  isRingraftError,
  knownOptions,
  optionKind,
  optionKinds,
  queueMicrotask,
} from '../../base/index.js';
import { checkBucket, KeySpace, openOnce, storedTtlMs, storeOption } from '../key-space/index.js';
import type { Store } from '../sdk/index.js';

export type RingraftStoreOptions = {
  /**
   * The result of `connect`, which the program closes. If it is a promise, the program must also catch its rejection, or
   * a failure to connect ends the process.
   */
  readonly client: Store | Promise<Store>;
  /** A sharded or ordered bucket, which must exist. Default: `default`. */
  readonly bucket?: string | undefined;
  /** What all stored keys begin with. Default: `sess:`. */
  readonly prefix?: string | undefined;
  /**
   * In seconds: the TTL of a session whose cookie has no expiry. Default: one day. A function gives the TTL of every
   * session.
   */
  readonly ttl?: number | ((session: SessionData) => number) | undefined;
  /** A request that does not change its session does not restart the TTL, which saves a write. */
  readonly disableTouch?: boolean | undefined;
};

const acceptedOptions = knownOptions({
  client: storeOption,
  bucket: optionKinds.text,
  prefix: optionKinds.text,
  ttl: optionKind<NonNullable<RingraftStoreOptions['ttl']>>(
    'a positive number of seconds, or a function',
    (value) => typeof value === 'function' || (typeof value === 'number' && value > 0),
  ),
  disableTouch: optionKinds.flag,
});

type Origin = { readonly key: string; readonly value: string; readonly revision: number };

const defaultTtlSeconds = 86_400;

/** Whether the condition of a write has held. */
async function succeeds(write: Promise<unknown>): Promise<boolean> {
  try {
    await write;
    return true;
  } catch (error) {
    if (isRingraftError(error, 'CONFLICT')) return false;
    throw error;
  }
}

/** Overwrites a session unless it is gone. Returns the new revision, if any. */
async function putIfExists(
  keys: KeySpace['keys'],
  { key, revision }: Origin,
  value: string,
  ttl: number,
): Promise<number | undefined> {
  try {
    return (await keys.put(key, value, { ttl, ifRevision: revision })).revision;
  } catch (error) {
    if (!isRingraftError(error, 'CONFLICT')) throw error;
  }
  // Only a transaction, which costs more, has a condition that any revision meets.
  const { results } = await keys.transaction().when(key, { revision: 0, is: '>' }).put(key, value, { ttl }).run();
  return results[0]?.revision;
}

/** Each method calls its callback. Without one, its promise has the result or the error. */
export class RingraftStore extends SessionStore {
  private readonly open: () => Promise<KeySpace>;
  private readonly ttl: NonNullable<RingraftStoreOptions['ttl']>;
  private readonly disableTouch: boolean;
  /** The entry that each session object was last read from or saved as. */
  private readonly origins = new WeakMap<object, Origin>();

  constructor(options: RingraftStoreOptions) {
    super();
    const checked = checkedOptions(options, acceptedOptions);
    checkArgument('the option client', checked?.client, storeOption);
    const { client, bucket = 'default', prefix = 'sess:', ttl = defaultTtlSeconds, disableTouch = false } = checked;
    this.ttl = ttl;
    this.disableTouch = disableTouch;
    this.open = openOnce(async () => {
      const store = await client;
      await checkBucket(store, bucket, prefix, 'express-session');
      return new KeySpace(store, bucket, prefix);
    });
  }

  get(
    id: string,
    callback?: (error: unknown, session?: SessionData | null) => void,
  ): Promise<SessionData | null | undefined> {
    return this.run(callback, async ({ keys }) => {
      const entry = await keys.get(id);
      if (entry === undefined) return null;
      const session = this.sessionOf(entry);
      this.origins.set(session, entry);
      return session;
    });
  }

  /** A session whose cookie has expired is destroyed. One that has ended since it was read stays ended. */
  set(id: string, session: SessionData, callback?: (error?: unknown) => void): Promise<void> {
    return this.run(callback, async ({ keys }) => {
      const ttlMs = this.ttlMsOf(session);
      if (ttlMs <= 0) {
        await keys.delete(id);
        return;
      }
      const value = JSON.stringify(session);
      const origin = this.origins.get(session);
      const revision =
        origin?.key === id
          ? await putIfExists(keys, origin, value, ttlMs)
          : (await keys.put(id, value, { ttl: ttlMs })).revision;
      if (revision !== undefined) this.origins.set(session, { key: id, value, revision });
    });
  }

  override touch(id: string, session: SessionData, callback?: (error?: unknown) => void): Promise<void> {
    return this.run(callback, async ({ keys }) => {
      if (this.disableTouch) return;
      const ttlMs = this.ttlMsOf(session);
      const touchIf = (condition: { readonly ifRevision?: number }): Promise<boolean> =>
        succeeds(ttlMs <= 0 ? keys.delete(id, condition) : keys.touch(id, ttlMs, condition));
      const origin = this.origins.get(session);
      if (await touchIf(origin === undefined ? {} : { ifRevision: origin.revision })) return;
      // Another request's touch changes the revision too. A login for a key prefix may not use `ifValue` instead.
      const entry = await keys.get(id);
      // After a second conflict, a write that is newer than this touch has set the TTL.
      if (entry !== undefined && entry.value === origin?.value) await touchIf({ ifRevision: entry.revision });
    });
  }

  destroy(id: string, callback?: (error?: unknown) => void): Promise<void> {
    return this.run(callback, async ({ keys }) => {
      await keys.delete(id);
    });
  }

  /** Each session has its `id`. */
  override all(
    callback?: (error: unknown, sessions?: (SessionData & { id: string })[]) => void,
  ): Promise<(SessionData & { id: string })[] | undefined> {
    return this.run(callback, async (space) => {
      const sessions: (SessionData & { id: string })[] = [];
      for await (const entry of space.entries()) {
        const session = { ...this.sessionOf(entry), id: entry.key };
        this.origins.set(session, entry);
        sessions.push(session);
      }
      return sessions;
    });
  }

  override length(callback?: (error: unknown, length?: number) => void): Promise<number | undefined> {
    return this.run(callback, (space) => space.count());
  }

  /** Destroys the sessions that have this store's prefix. */
  override clear(callback?: (error?: unknown) => void): Promise<void> {
    return this.run(callback, (space) => space.clear());
  }

  /** express-session copies what `get` returned into the object that it later passes to `set` and `touch`. */
  override createSession(
    request: Parameters<SessionStore['createSession']>[0],
    data: SessionData,
  ): ReturnType<SessionStore['createSession']> {
    const session = super.createSession(request, data);
    const origin = this.origins.get(data);
    if (origin !== undefined) this.origins.set(session, origin);
    return session;
  }

  /** A touch leaves the stored cookie as it was, so the cookie's expiry is taken from the key. */
  private sessionOf({ value, expiresAtMs }: { readonly value: string; readonly expiresAtMs?: number }): SessionData {
    const session = JSON.parse(value);
    const { cookie } = session;
    if (!cookie?.expires || !expiresAtMs || typeof this.ttl === 'function') return session;
    const nowMs = Date.now();
    // The expiry is by the cluster's clock. If it cannot be right by this one, the cookie gets what a touch would give it.
    const renewedMs = cookie.originalMaxAge > 0 ? nowMs + cookie.originalMaxAge : undefined;
    const expiresMs = expiresAtMs > nowMs ? Math.min(expiresAtMs, renewedMs ?? expiresAtMs) : renewedMs;
    if (expiresMs !== undefined) cookie.expires = new Date(expiresMs).toJSON();
    return session;
  }

  private ttlMsOf(session: SessionData): number {
    if (typeof this.ttl === 'function') return storedTtlMs(this.ttl(session) * 1000);
    const expires = session.cookie?.expires;
    return storedTtlMs(expires ? new Date(expires).getTime() - Date.now() : this.ttl * 1000);
  }

  /** The callback runs outside the promise, so that what it throws is not taken for a failure of the store. */
  private run<T>(
    callback: ((error: unknown, result?: T) => void) | undefined,
    work: (space: KeySpace) => Promise<T>,
  ): Promise<T | undefined> {
    const call = this.open().then(work);
    if (callback === undefined) return call;
    return call.then(
      (result) => {
        queueMicrotask(() => callback(null, result));
        return result;
      },
      (error: unknown) => {
        queueMicrotask(() => callback(error));
        return undefined;
      },
    );
  }
}
