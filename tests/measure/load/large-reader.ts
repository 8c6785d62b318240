/**
 * One client with many concurrent large reads, on its own thread so that its responses do not load the measuring
 * thread. It reports when it is ready, so that its startup is not measured, reads repeatedly from one message to the
 * next, and then reports the outcomes.
 */
import { once } from 'node:events';
import { type MessagePort, parentPort, workerData } from 'node:worker_threads';
import { isRingraftError } from '../../../src/base/index.js';
import { connectClient } from '../../../src/client/direct/index.js';
import { type Bus, connectNats } from '../../../src/protocol/transport/index.js';
import { bucket } from '../runner/program.js';

export type LargeReadApi = 'api' | 'client';
export type LargeReadConfig = {
  readonly url: string;
  readonly api: LargeReadApi;
  readonly keys: readonly string[];
  readonly concurrency: number;
  readonly bytes: number;
};
export type LargeReadOutcome = {
  readonly answered: number;
  /** The number of refused reads, by code. */
  readonly refused: Readonly<Record<string, number>>;
  /** The duration of each round of reads. */
  readonly roundsMs: readonly number[];
};

const timeoutMs = 60_000;

/** Resolves with the length of the response, or rejects with the text of the refusal. */
type Read = (key: string) => Promise<number>;

function readerOverApi(bus: Bus): Read {
  const inbox = bus.newInbox();
  const pendingReads = new Map<string, (outcome: number | string) => void>();
  let requestCount = 0;
  bus.subscribe('client', `${inbox}.*`, ({ subject, payload, headers, noResponders }) => {
    const refusal = noResponders ? 'nobody' : headers?.['Nats-Service-Error'];
    pendingReads.get(subject)?.(refusal ?? payload.length);
    pendingReads.delete(subject);
  });
  return (key) =>
    new Promise((resolve, reject) => {
      const replyTo = `${inbox}.${requestCount++}`;
      const timer = setTimeout(() => reject(new Error('no answer')), timeoutMs);
      pendingReads.set(replyTo, (outcome) => {
        clearTimeout(timer);
        if (typeof outcome === 'number') resolve(outcome);
        else reject(new Error(outcome));
      });
      bus.publish('client', `kv.get.${bucket}.${key}`, Buffer.alloc(0), { replyTo });
    });
}

async function readerFor({ url, api }: LargeReadConfig): Promise<{ readonly read: Read; close(): Promise<void> }> {
  const bus = await connectNats({ servers: [url], name: 'large-reader' }, ['client']);
  if (api === 'api') return { read: readerOverApi(bus), close: () => bus.close() };
  const client = await connectClient(bus, { cluster: 'test', ownsBus: true, timeoutMs });
  const read = async (key: string): Promise<number> => (await client.get(bucket, key))?.value.length ?? 0;
  return { read, close: () => client.close() };
}

async function run(port: MessagePort, config: LargeReadConfig): Promise<LargeReadOutcome> {
  const { keys, concurrency, bytes } = config;
  const { read, close } = await readerFor(config);
  const refused: Record<string, number> = {};
  const roundsMs: number[] = [];
  let answered = 0;
  let isStopped = false;
  port.postMessage('ready');
  await once(port, 'message');
  port.once('message', () => {
    isStopped = true;
  });
  const readOne = async (index: number): Promise<void> => {
    try {
      const length = await read(keys[index % keys.length] as string);
      if (length !== bytes) throw new Error(`an answer of ${length} bytes`);
      answered++;
    } catch (error) {
      const reason = isRingraftError(error) ? error.code : String((error as Error).message);
      refused[reason] = (refused[reason] ?? 0) + 1;
    }
  };
  while (!isStopped) {
    const startedMs = performance.now();
    await Promise.all(Array.from({ length: concurrency }, (_, index) => readOne(index)));
    roundsMs.push(performance.now() - startedMs);
  }
  await close();
  return { answered, refused, roundsMs };
}

const port = parentPort as MessagePort;
port.postMessage(await run(port, workerData as LargeReadConfig));
