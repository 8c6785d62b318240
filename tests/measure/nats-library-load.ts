/** One client of `nats-library.ts`. Each has its own process, so that V8 optimizes it for one kind of connection. */
import { emptyBytes, systemClock } from '../../src/base/index.js';
import { connectRequests } from '../../src/client/api/index.js';
import { connectClient } from '../../src/client/direct/index.js';
import { connectNats, connectWire, Inbox } from '../../src/protocol/transport/index.js';

export type Slice = { readonly operation: 'put' | 'get'; readonly durationMs: number; readonly inFlight: number };
export type SliceResult = { readonly perSecond: number };

const [url = '', client, connection, valueBytes] = process.argv.slice(2);
const timeoutMs = 30_000;
const keyCount = 5000;
const value = Buffer.alloc(Number(valueBytes), 'v');
const bus = await (connection === 'nats' ? connectNats : connectWire)({ servers: [url], name: 'load' }, ['client']);

async function operations(): Promise<Record<Slice['operation'], (key: string) => Promise<unknown>>> {
  if (client === 'plain') {
    const inbox = new Inbox(bus, systemClock);
    return {
      put: (key) => inbox.request(`kv.put.default.${key}`, value, timeoutMs),
      get: (key) => inbox.request(`kv.get.default.${key}`, emptyBytes, timeoutMs),
    };
  }
  const keys =
    client === 'direct'
      ? await connectClient(bus, { cluster: 'test', timeoutMs })
      : connectRequests(bus, { prefix: 'kv', timeoutMs });
  return { put: (key) => keys.put('default', key, value), get: (key) => keys.get('default', key) };
}

const calls = await operations();
let count = 0;

async function run({ operation, durationMs, inFlight }: Slice): Promise<SliceResult> {
  const [startMs, before] = [performance.now(), count];
  const loop = async (): Promise<void> => {
    // The first slice writes every key.
    while (performance.now() < startMs + durationMs || count < keyCount)
      await calls[operation](`k${count++ % keyCount}`);
  };
  await Promise.all(Array.from({ length: inFlight }, loop));
  return { perSecond: (1000 * (count - before)) / (performance.now() - startMs) };
}

process.on('message', (slice: Slice) => void run(slice).then((result) => process.send?.(result)));
process.on('disconnect', () => process.exit());
process.send?.('ready');
