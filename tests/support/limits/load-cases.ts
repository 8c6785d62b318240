/** The limits on a node's load. */
import { until } from '../until.js';
import { hangTimeoutMs, maxInflightOperations, type PlainRequestArgs, type RequestFailure } from './node.js';
import { type LimitCases, type LimitProbe, times } from './probe.js';

const largeValue = Buffer.alloc(500_000, 'v');

/** Appends through the direct client, which retries on BUSY. Every write must be applied once. */
async function appendAll(p: LimitProbe, count: number, value: Buffer): Promise<void> {
  const { t, node, bucket } = p;
  // The client learns the bucket and its leaders before the node is paused.
  await node.client.get(bucket, 'k');
  let keyCount = 0;
  await p.floodUntilCounted(async () => {
    const appends = await node.whilePaused(() =>
      times(count, () => node.client.append(bucket, `${keyCount++}`, value)),
    );
    const results = await Promise.all(appends);
    t.same(new Set(results.map(({ bytes }) => bytes)), new Set([value.length]), 'every write is applied once');
  });
}

export const loadCases: LimitCases = {
  'API requests in progress': {
    async run(p) {
      const puts = times(
        2 * p.documented(3072),
        (at): PlainRequestArgs => [p.subject('put', `${at}`), 'v', { 'Kv-Timeout': `${hangTimeoutMs}` }],
      );
      const responses = await Promise.all(await p.node.sendTogether(puts));
      p.t.same(responses.flatMap(({ error }) => error ?? []).slice(0, 3), [], 'none is refused');
      p.t.equal((await p.keys()).length, puts.length);
    },
  },
  'bytes of API requests in progress': {
    file: 'tests/unit/gateway/api/admission/admission.test.ts',
    title: 'bodies in flight are bounded in bytes',
  },
  'operations that wait for a turn of the event loop': {
    file: 'tests/unit/node/multiraft/operations/operation-intake.test.ts',
    title: 'the oldest operations are shed when too many wait, or when they have waited too long',
  },
  'subjects that NATS announces on the leaf link': {
    file: 'tests/unit/protocol/transport/wire-client/subject-set.test.ts',
    title: 'a full set ignores new subjects until one leaves',
  },
  'queued API requests': {
    // The queue holds 40 MiB, but nats-server stalls the sender once 32 MiB wait for the paused node. Headers make up the
    // difference. With headers alone, a slow node would read for so long that nats-server drops it.
    run(p) {
      const headers = Object.fromEntries(times(70, (at) => [`h${at}`, 'v']));
      return p.floodWithPuts(5000, Buffer.alloc(4800, 'v'), headers, /^too many requests are waiting/);
    },
  },
  'wait in the queue': {
    file: 'tests/unit/gateway/api/admission/bursts.test.ts',
    title: 'a request whose timeout passes in the queue',
  },
  'wait under overload': {
    file: 'tests/unit/gateway/api/admission/admission-queue.test.ts',
    title: 'under lasting overload',
  },
  'waiting watches': {
    async run(p) {
      const { since } = await p.json<{ since: string }>(p.subject('watch'));
      const count = p.documented(20_000);
      const refusals: RequestFailure[] = [];
      // A node that stalls may end a watch early, or refuse its reads. A watcher then retries.
      const watchUntilWrite = async (): Promise<boolean> => {
        for (;;) {
          const { body, error } = await p.node.request(p.subject('watch'), { since, timeoutMs: hangTimeoutMs / 2 });
          if (error === undefined && body.includes('"key":"k"')) return true;
          if (error === undefined || error.message.includes('catching up')) continue;
          refusals.push(error);
          return false;
        }
      };
      const watchers: Promise<boolean>[] = [];
      while (watchers.length <= count) {
        watchers.push(watchUntilWrite());
        if (watchers.length % 500 === 0) await p.node.request(p.subject('get', 'k'));
      }
      await until('a watch is refused', () => refusals.length > 0);
      p.checkRefusal(refusals[0], 'BUSY', /^too many watches are waiting/);
      await p.expectSuccess(p.subject('put', 'k'), 'v', { 'Kv-Timeout': `${hangTimeoutMs}` });
      p.t.equal((await Promise.all(watchers)).filter(Boolean).length, count, 'all others hear of the next write');
    },
  },
  'operations in progress': {
    run: (p) => appendAll(p, 2 * maxInflightOperations, Buffer.from('v')),
  },
  'unacknowledged writes of a direct client': {
    file: 'tests/unit/storage/state-machine/sessions/sessions.test.ts',
    title: 'too many answers',
  },
  'requests under one pass': {
    file: 'tests/unit/gateway/api/at-most-once-requests.test.ts',
    title: 'a pass expires',
  },
  'large responses waiting to be sent': {
    async run(p) {
      await p.expectSuccess(p.subject('put', 'k'), largeValue);
      // The node retries a read whose turn has not come, until its timeout. A slow machine needs a longer one to get
      // that far.
      let timeoutMs = 200;
      const responses = await until('a read is BUSY', async () => {
        timeoutMs *= 2;
        const get: PlainRequestArgs = [p.subject('get', 'k'), '', { 'Kv-Timeout': `${timeoutMs}` }];
        const allResponses = await Promise.all(await p.node.sendTogether(times(1000, () => get)));
        const timelyResponses = allResponses.filter(({ error }) => error?.code !== 'TIMEOUT');
        const isRefused = timelyResponses.some(({ error }) => error?.message.includes('too many responses waiting'));
        return isRefused && timelyResponses.some(({ error }) => error === undefined) && timelyResponses;
      });
      p.checkBusy(responses, /too many responses waiting to be sent/);
      p.t.ok(responses.every(({ error, body }) => error !== undefined || body.equals(largeValue)));
    },
  },
  'resident memory': {
    run: (p) => appendAll(p, 128, largeValue),
  },
  'value cache': {
    async run(p) {
      const { client } = p.node;
      const cacheBytes = p.documented(32) * 2 ** 20;
      const count = Math.ceil((1.25 * cacheBytes) / largeValue.length);
      const valueOfKey = (at: number): Buffer => Buffer.alloc(largeValue.length, at);
      for (let at = 0; at < count; at++) await client.put(p.bucket, `${at}`, valueOfKey(at));
      let intactCount = 0;
      for (let at = 0; at < count; at++)
        if ((await client.get(p.bucket, `${at}`))?.value.equals(valueOfKey(at))) intactCount++;
      p.t.equal(intactCount, count);
      p.t.ok(Number((await p.node.metrics()).get('cached_bytes')) <= cacheBytes, 'the cache keeps its size');
    },
  },
  '`engine.cacheBytes`': { file: 'tests/unit/kvd/daemon/memory/memory-plan.test.ts', title: 'a larger cache is cut' },
  'bookkeeping of the value cache': {
    file: 'tests/unit/storage/state-machine/values/large-caches.test.ts',
    title: 'tiny values do not outgrow',
  },
  'heap of cache policies': {
    file: 'tests/unit/storage/state-machine/values/large-caches.test.ts',
    title: 'keep no more items than their share of the heap',
  },
  'heap of eviction orders': {
    file: 'tests/unit/storage/state-machine/eviction/eviction.test.ts',
    title: 'an eviction order stays within its memory',
  },
  'free disk space': {
    file: 'tests/robustness/faults/full-disk.test.ts',
    title: 'three full nodes free space for every kind of removal',
  },
};
