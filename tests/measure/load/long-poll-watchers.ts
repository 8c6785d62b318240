/**
 * Minimal watchers on the public API: a request, a response, the next request. Several share a connection and
 * optionally its heartbeat, as the watchers of one program do.
 */
import { connectNats } from '../../../src/protocol/transport/index.js';
import { bucket } from '../runner/program.js';

type WatchResponse = { readonly events: readonly { readonly key: string }[]; readonly since: string };

export type LongPollWatcherOptions = {
  readonly url: string;
  readonly connections: number;
  readonly watchers: number;
  readonly hasHeartbeat: boolean;
  /** The prefix that each watcher watches. */
  readonly prefixOf: (watcher: number) => string;
  readonly timeoutMs: number;
  readonly onEvents: (keys: readonly string[], atMs: number) => void;
};

export type LongPollWatchers = {
  /** The number of heartbeats, with which a node reports that it holds requests. */
  readonly heartbeats: number;
  close(): Promise<void>;
};

/** Resolves once every watcher has the current state and has sent its request for changes. */
export async function startWatchers(options: LongPollWatcherOptions): Promise<LongPollWatchers> {
  const { url, connections, watchers, hasHeartbeat, prefixOf, timeoutMs, onEvents } = options;
  const names = Array.from({ length: connections }, (_, index) => `watchers ${index + 1}`);
  const buses = await Promise.all(names.map((name) => connectNats({ servers: [url], name }, ['client'])));
  let [startedCount, heartbeats] = [0, 0];
  let fail: (error: Error) => void = () => {};
  let onReady: () => void = () => {};
  const allReady = new Promise<void>((resolve, reject) => {
    [onReady, fail] = [resolve, reject];
  });
  for (const [index, bus] of buses.entries()) {
    const inbox = bus.newInbox();
    const beat = hasHeartbeat ? { beat: `${inbox}.beat` } : {};
    const startedWatchers = new Set<number>();
    const tokens = new Map<number, string>();
    const sendRequest = (watcher: number, since?: string): void => {
      const request = { prefix: prefixOf(watcher), since, timeoutMs, ...beat };
      const replyTo = `${inbox}.${watcher}`;
      bus.publish('client', `kv.watch.${bucket}`, Buffer.from(JSON.stringify(request)), { replyTo });
    };
    bus.subscribe('client', `${inbox}.*`, ({ subject, payload }) => {
      const atMs = performance.now();
      const token = subject.slice(inbox.length + 1);
      if (token === 'beat') {
        heartbeats++;
        return;
      }
      const text = payload.toString();
      const watcher = Number(token);
      const { events, since } = JSON.parse(text) as WatchResponse;
      if (since === undefined) {
        // A burst of first requests may wait for longer than a node keeps them in its queue.
        if (text.includes('catching up')) sendRequest(watcher, tokens.get(watcher));
        else fail(new Error(`a watch was refused: ${text}`));
        return;
      }
      tokens.set(watcher, since);
      sendRequest(watcher, since);
      if (startedWatchers.has(watcher)) {
        if (events.length > 0)
          onEvents(
            events.map(({ key }) => key),
            atMs,
          );
        return;
      }
      startedWatchers.add(watcher);
      if (++startedCount === watchers) onReady();
    });
    for (let watcher = index; watcher < watchers; watcher += connections) sendRequest(watcher);
  }
  const close = async (): Promise<void> => {
    await Promise.all(buses.map((bus) => bus.close()));
  };
  try {
    await allReady;
  } catch (error) {
    await close();
    throw error;
  }
  return {
    get heartbeats() {
      return heartbeats;
    },
    close,
  };
}
