/** The limits on scans, finds, counts and reads of history. */
import { createHash } from 'node:crypto';
import { emptyBytes, nodeId } from '../../../src/base/index.js';
import {
  ConsistencyLevel,
  decodeScanPage,
  encodeScanRequest,
  errorCodeOf,
  type ScanRequest,
  type ShardScanPage,
  scanSubject,
} from '../../../src/protocol/wire/index.js';
import { hangGuardMs } from '../hang-guard.js';
import { errorTexts } from '../wordings.js';
import { hangTimeoutMs, type PlainRequestArgs, type RequestFailure } from './node.js';
import { type LimitCases, type LimitProbe, times } from './probe.js';

/** Sends `count` page requests to the node's own subject, as direct clients do. */
async function requestPages(
  { node, bucket }: LimitProbe,
  count: number,
  fields: Partial<ScanRequest>,
): Promise<ShardScanPage[]> {
  const { map } = await node.client.map();
  const payload = encodeScanRequest({
    gte: emptyBytes,
    lt: emptyBytes,
    limit: 0,
    keysOnly: true,
    reverse: false,
    maxBytes: 0,
    withOver: false,
    bucketId: (await node.client.bucketNamed(bucket)).id,
    level: ConsistencyLevel.Linearizable,
    shards: map.shards.map(({ id }) => id),
    shardCount: map.shards.length,
    mapEpoch: map.epoch,
    ...fields,
  });
  const responses = await node.sendTogether(
    times(count, (): PlainRequestArgs => [scanSubject('test', nodeId('n1')), payload]),
  );
  return (await Promise.all(responses)).map(({ body }) => decodeScanPage(body));
}

async function putNumbered({ node, bucket }: LimitProbe, count: number): Promise<void> {
  const pairs = times(count, (n) => [`k${n}`, `{"n":${n}}`] as const);
  for (let at = 0; at < count; at += 1000) await node.client.putMany(bucket, pairs.slice(at, at + 1000));
}

async function flood(p: LimitProbe, count: number, request: PlainRequestArgs): Promise<void> {
  await putNumbered(p, 20);
  const get: PlainRequestArgs = [p.subject('get', 'k1'), '', { 'Kv-Timeout': `${hangTimeoutMs}` }];
  const responses = await p.node.sendTogether([...times(count, () => request), get]);
  const settledResponses = await Promise.all(responses);
  p.t.equal(settledResponses.pop()?.body.toString(), '{"n":1}', 'a point read behind them is served');
  p.t.same(settledResponses.flatMap(({ error }) => error ?? []).slice(0, 3), [], 'none is refused');
}

const snapshotTests = 'tests/simulation/scenarios/buckets/snapshot-scans.test.ts';

export const scanCases: LimitCases = {
  'API scans and finds': {
    run: (p) => flood(p, 10 * p.documented(64), [p.subject('scan'), { limit: 10, timeoutMs: hangTimeoutMs }]),
  },
  'API counts and ranks': {
    run: (p) => flood(p, 150 * p.documented(4), [p.subject('count')]),
  },
  'time of an API scan or find': {
    file: 'tests/unit/gateway/api/admission/range-read-admission.test.ts',
    title: 'a slow scan ends after two seconds with a place to resume from',
  },
  'time of an API count or rank': {
    file: 'tests/unit/gateway/api/admission/range-read-admission.test.ts',
    title: 'a count ends after 600 s',
  },
  'pages being read': {
    async run(p) {
      await putNumbered(p, 1000);
      const pages = await requestPages(p, 4 * p.documented(512), {});
      p.t.same([...new Set(pages.map(({ code }) => errorCodeOf(code) ?? 'done'))].sort(), ['BUSY', 'done']);
      const latePages = await requestPages(p, 400, { timeoutMs: 1 });
      p.t.ok(
        latePages.some(({ code }) => errorCodeOf(code) === 'TIMEOUT'),
        'requests whose time-out has passed are dropped',
      );
    },
  },
  'work of one page': {
    async run(p) {
      const { client, cluster } = p.node;
      await cluster.output('bucket', 'index', p.bucket, 'n', '$.n');
      const count = p.documented(20_000) + 1000;
      await putNumbered(p, count);
      const lastKey = `k${count - 1}`;
      const result: string[] = [];
      for await (const { key } of client.find(p.bucket, { n: {} }, { prefix: Buffer.from(lastKey) }))
        result.push(`${key}`);
      p.t.same(result, [lastKey]);
      p.t.equal(await client.findCount(p.bucket, { n: {} }), count);
    },
  },
  'open snapshots of a bucket': {
    async run(p) {
      await putNumbered(p, 2);
      const request: PlainRequestArgs = [p.subject('scan'), { snapshot: true, limit: 1, timeoutMs: hangTimeoutMs }];
      const ids: string[] = [];
      for (const max = p.documented(4); ids.length < max;) {
        // On a slow machine the limit on pauses may come first.
        const { body, error } = await p.node.request(...request);
        if (error?.message.startsWith(errorTexts.snapshotNotTaken) !== true)
          ids.push(JSON.parse(body.toString()).snapshotId);
      }
      await p.expectRefusal('BUSY', /bucket .* 4 open/, request);
      for (const snapshotId of ids) await p.expectSuccess(p.subject('scan'), { snapshotId, release: true });
      p.t.equal(await p.node.client.count(p.bucket, { snapshot: true }), 2, 'a release makes way');
    },
  },
  'open snapshots of all buckets': { file: snapshotTests, title: 'a node keeps 16 snapshots' },
  'life of a snapshot': { file: snapshotTests, title: 'a snapshot expires when it is idle or old' },
  'disk space for snapshots': { file: snapshotTests, title: 'a full disk ends snapshots and refuses new ones' },
  'pauses of writes for snapshots': { file: snapshotTests, title: 'snapshots pause writes for at most a tenth' },
  'reads of history and of large values': {
    bucket: { history: 2 },
    async run(p) {
      const { node, bucket, t } = p;
      const value = createHash('shake128', { outputLength: 400_000 }).digest();
      const keys = times(200, String);
      for (const key of keys) await node.client.put(bucket, key, value);
      const hasValue = (result: { readonly value: Buffer } | undefined): boolean =>
        result?.value.equals(value) === true;
      // The last read waits for all the others, so an ordinary timeout would be a threshold on throughput.
      const longTimeout = { timeoutMs: hangGuardMs };
      const reads = keys.flatMap((key) => [
        node.client.get(bucket, key, longTimeout).then(hasValue),
        node.client.get(bucket, key, { ...longTimeout, consistency: 'one' }).then(hasValue),
        node.client.history(bucket, key, longTimeout).then((result) => hasValue(result?.versions[0])),
      ]);
      t.notOk((await Promise.all(reads)).includes(false), 'the client repeats what is BUSY');
      for (const op of ['get', 'history']) {
        const batch = { ops: keys.map((key) => ({ op, key })), timeoutMs: hangTimeoutMs };
        const { results } = await p.json<{ results: { error?: RequestFailure }[] }>(p.subject('batch'), batch);
        t.same([...new Set(results.map(({ error }) => error?.code))], [undefined, 'TOO_LARGE'], `a batch of ${op}`);
      }
    },
  },
};
