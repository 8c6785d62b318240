/**
 * The worker thread of one lock contender. It uses the store as an application would, and a pause blocks the whole
 * thread.
 */
import { parentPort, workerData } from 'node:worker_threads';
import { messageOf, seededRandom, systemClock } from '../../../../src/base/index.js';
import { connect } from '../../../../src/client/sdk/index.js';
import { Contender } from './contender.js';
import type { FromThread, ThreadData, ToThread } from './thread.js';
import type { UseAnswer } from './work.js';

const { servers, config, cluster, bucket: bucketName, timeoutMs, originNs, ...work } = workerData as ThreadData;
const port = parentPort as NonNullable<typeof parentPort>;
const say = (message: FromThread): void => port.postMessage(message);

const waiting = new Map<number, (answer: UseAnswer) => void>();
let lastUse = 0;
const sleeping = new Int32Array(new SharedArrayBuffer(4));

const store = await connect({ servers, config, cluster, timeout: timeoutMs });
const bucket = store.bucket(bucketName);
const contender = new Contender({
  ...work,
  clock: systemClock,
  random: seededRandom(work.seed),
  nowMs: () => Number(process.hrtime.bigint() - originNs) / 1e6,
  lock: (name, ttl, wait) => bucket.lock(name, { ttl, wait }),
  use: (lock, use) =>
    new Promise((resolve) => {
      waiting.set(++lastUse, resolve);
      say({ type: 'use', id: lastUse, lock, use });
    }),
  tell: (deed) => say({ type: 'deed', deed }),
  standStill: async (ms) => {
    Atomics.wait(sleeping, 0, 0, ms);
  },
});
contender.ended.catch((error: unknown) => say({ type: 'failed', what: messageOf(error) }));

async function obey(message: Exclude<ToThread, { type: 'answer' }>): Promise<void> {
  if (message.type === 'stop') await contender.stop().catch(() => {});
  else if (message.type === 'takeLast') await contender.takeLast(message.waitMs);
  else await store.close();
  say({ type: 'done' });
}

port.on('message', (message: ToThread) => {
  if (message.type !== 'answer') {
    obey(message).catch((error: unknown) => say({ type: 'failed', what: messageOf(error) }));
    return;
  }
  waiting.get(message.id)?.(message.answer);
  waiting.delete(message.id);
});
say({ type: 'done' });
