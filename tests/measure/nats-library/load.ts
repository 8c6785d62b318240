/** One client of `nats-library.ts`. Each has its own process, so that V8 optimizes it for one kind of connection. */
import { emptyBytes, systemClock } from '../../../src/base/index.js';
import { connectRequests } from '../../../src/client/api/index.js';
import { connectClient } from '../../../src/client/direct/index.js';
import { connectNats, connectWire, Inbox } from '../../../src/protocol/transport/index.js';

export type LoadSlice = { readonly operation: 'put' | 'get'; readonly durationMs: number; readonly inFlight: number };
export type LoadSliceResult = { readonly perSecond: number };

const [url = '', clientKind, connectionKind, valueBytes] = process.argv.slice(2);
const timeoutMs = 30_000;
const keyCount = 5000;
const value = Buffer.alloc(Number(valueBytes), 'v');
const bus = await (connectionKind === 'nats' ? connectNats : connectWire)({ servers: [url], name: 'load' }, ['client']);

async function createCalls(): Promise<Record<LoadSlice['operation'], (key: string) => Promise<unknown>>> {
  if (clientKind === 'plain') {
    const inbox = new Inbox(bus, systemClock);
    return {
      put: (key) => inbox.request(`kv.put.default.${key}`, value, timeoutMs),
      get: (key) => inbox.request(`kv.get.default.${key}`, emptyBytes, timeoutMs),
    };
  }
  const keys =
    clientKind === 'direct'
      ? await connectClient(bus, { cluster: 'test', timeoutMs })
      : connectRequests(bus, { prefix: 'kv', timeoutMs });
  return { put: (key) => keys.put('default', key, value), get: (key) => keys.get('default', key) };
}

const calls = await createCalls();
let count = 0;

async function runSlice({ operation, durationMs, inFlight }: LoadSlice): Promise<LoadSliceResult> {
  const [startMs, countBefore] = [performance.now(), count];
  const loop = async (): Promise<void> => {
    // The first slice writes every key.
    while (performance.now() < startMs + durationMs || count < keyCount)
      await calls[operation](`k${count++ % keyCount}`);
  };
  await Promise.all(Array.from({ length: inFlight }, loop));
  return { perSecond: (1000 * (count - countBefore)) / (performance.now() - startMs) };
}

process.on('message', (slice: LoadSlice) => void runSlice(slice).then((result) => process.send?.(result)));
process.on('disconnect', () => process.exit());
process.send?.('ready');
