/**
 * The worker thread of one lock contender. It uses the store as an application would, and a pause blocks the whole
 * thread.
 */
import { parentPort, workerData } from 'node:worker_threads';
import { messageOf, seededRandom, systemClock } from '../../../../src/base/index.js';
import { connect } from '../../../../src/client/sdk/index.js';
import { LockContender } from './contender.js';
import type { AccessResult } from './ports.js';
import type { ContenderCommand, ContenderReport, ContenderThreadData } from './thread.js';

const {
  servers,
  config,
  cluster,
  bucket: bucketName,
  timeoutMs,
  originNs,
  ...work
} = workerData as ContenderThreadData;
const port = parentPort as NonNullable<typeof parentPort>;
const post = (message: ContenderReport): void => port.postMessage(message);

const pendingAccesses = new Map<number, (result: AccessResult) => void>();
let lastAccessId = 0;
const sleepCell = new Int32Array(new SharedArrayBuffer(4));

const store = await connect({ servers, config, cluster, timeout: timeoutMs });
const bucket = store.bucket(bucketName);
const contender = new LockContender({
  ...work,
  clock: systemClock,
  random: seededRandom(work.seed),
  nowMs: () => Number(process.hrtime.bigint() - originNs) / 1e6,
  lock: (name, ttl, wait) => bucket.lock(name, { ttl, wait }),
  accessResource: (lock, access) =>
    new Promise((resolve) => {
      pendingAccesses.set(++lastAccessId, resolve);
      post({ type: 'use', id: lastAccessId, lock, access });
    }),
  report: (lockEvent) => post({ type: 'deed', lockEvent }),
  freeze: async (ms) => {
    Atomics.wait(sleepCell, 0, 0, ms);
  },
});
contender.finished.catch((error: unknown) => post({ type: 'failed', description: messageOf(error) }));

async function execute(message: Exclude<ContenderCommand, { type: 'answer' }>): Promise<void> {
  if (message.type === 'stop') await contender.stop().catch(() => {});
  else if (message.type === 'takeLast') await contender.acquireFinal(message.waitMs);
  else await store.close();
  post({ type: 'done' });
}

port.on('message', (message: ContenderCommand) => {
  if (message.type !== 'answer') {
    execute(message).catch((error: unknown) => post({ type: 'failed', description: messageOf(error) }));
    return;
  }
  pendingAccesses.get(message.id)?.(message.result);
  pendingAccesses.delete(message.id);
});
post({ type: 'done' });
