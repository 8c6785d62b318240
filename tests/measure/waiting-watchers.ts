/**
 * Minimal watchers on the public API: a request, a response, the next request. Several share a connection and
 * optionally its heartbeat, as the watchers of one program do.
 */
import { connectNats } from '../../src/protocol/transport/index.js';
import { bucket } from './program.js';

type Heard = { readonly events: readonly { readonly key: string }[]; readonly since: string };

export type WaitingOptions = {
  readonly url: string;
  readonly connections: number;
  readonly watchers: number;
  readonly hasBeat: boolean;
  /** The prefix that each watcher watches. */
  readonly prefixOf: (watcher: number) => string;
  readonly timeoutMs: number;
  readonly onEvents: (keys: readonly string[], atMs: number) => void;
};

export type WaitingWatchers = {
  /** The number of heartbeats, with which a node reports that it holds requests. */
  readonly beats: number;
  close(): Promise<void>;
};

/** Resolves once every watcher has the current state and has sent its request for changes. */
export async function startWatchers(options: WaitingOptions): Promise<WaitingWatchers> {
  const { url, connections, watchers, hasBeat, prefixOf, timeoutMs, onEvents } = options;
  const names = Array.from({ length: connections }, (_, at) => `watchers ${at + 1}`);
  const buses = await Promise.all(names.map((name) => connectNats({ servers: [url], name }, ['client'])));
  let [begun, beats] = [0, 0];
  let fail: (error: Error) => void = () => {};
  let ready: () => void = () => {};
  const isReady = new Promise<void>((resolve, reject) => {
    [ready, fail] = [resolve, reject];
  });
  for (const [at, bus] of buses.entries()) {
    const inbox = bus.newInbox();
    const beat = hasBeat ? { beat: `${inbox}.beat` } : {};
    const known = new Set<number>();
    const tokens = new Map<number, string>();
    const ask = (watcher: number, since?: string): void => {
      const request = { prefix: prefixOf(watcher), since, timeoutMs, ...beat };
      const replyTo = `${inbox}.${watcher}`;
      bus.publish('client', `kv.watch.${bucket}`, Buffer.from(JSON.stringify(request)), { replyTo });
    };
    bus.subscribe('client', `${inbox}.*`, ({ subject, payload }) => {
      const atMs = performance.now();
      const token = subject.slice(inbox.length + 1);
      if (token === 'beat') {
        beats++;
        return;
      }
      const text = payload.toString();
      const watcher = Number(token);
      const { events, since } = JSON.parse(text) as Heard;
      if (since === undefined) {
        // A burst of first requests may wait for longer than a node keeps them in its queue.
        if (text.includes('watchers are catching up')) ask(watcher, tokens.get(watcher));
        else fail(new Error(`a watch was refused: ${text}`));
        return;
      }
      tokens.set(watcher, since);
      ask(watcher, since);
      if (known.has(watcher)) {
        if (events.length > 0)
          onEvents(
            events.map(({ key }) => key),
            atMs,
          );
        return;
      }
      known.add(watcher);
      if (++begun === watchers) ready();
    });
    for (let watcher = at; watcher < watchers; watcher += connections) ask(watcher);
  }
  const close = async (): Promise<void> => {
    await Promise.all(buses.map((bus) => bus.close()));
  };
  try {
    await isReady;
  } catch (error) {
    await close();
    throw error;
  }
  return {
    get beats() {
      return beats;
    },
    close,
  };
}
