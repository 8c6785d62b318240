/** The limits of keys and values. */
import { until } from '../until.js';
import { type LimitCases, type LimitProbe, times } from './probe.js';

const yearMs = 366 * 86_400_000;

/** The first byte of each kept version, oldest first. */
async function versionsOf({ node, bucket }: LimitProbe): Promise<number[]> {
  const history = await node.client.history(bucket, 'k');
  return history?.versions.map(({ value }) => value.readUInt8(0)) ?? [];
}

export const dataCases: LimitCases = {
  key: {
    async run(p) {
      const key = 'k'.repeat(p.documented(4096));
      await p.expectSuccess(p.subject('put'), { key, value: 'v' });
      for (const longerKey of [`${key}k`, 'k'.repeat(65_536), 'k'.repeat(500_000)]) {
        await p.expectRefusal('TOO_LARGE', /4096 bytes/, [p.subject('put'), { key: longerKey, value: 'v' }]);
        await p.expectRefusal('TOO_LARGE', /4096 bytes/, [p.subject('get'), { key: longerKey }]);
        await p.expectRefusal('TOO_LARGE', /4096 bytes/, [p.subject('txn'), { else: [{ op: 'del', key: longerKey }] }]);
      }
    },
  },
  value: {
    async run(p) {
      const maxBytes = p.documented(524_288);
      await p.expectSuccess(p.subject('put', 'k'), Buffer.alloc(maxBytes));
      await p.expectRefusal('TOO_LARGE', /524288 bytes/, [p.subject('put', 'k'), Buffer.alloc(maxBytes + 1)]);
      await p.expectRefusal('TOO_LARGE', /would exceed the maximum value size/, [p.subject('append', 'k'), 'x']);
    },
  },
  'large value': {
    async run(p) {
      const payloadMessage = new RegExp(`max_payload of ${p.documented(2_097_152)} `);
      await p.expectSuccess(p.subject('put', 'k'), Buffer.alloc(524_288));
      await p.expectRefusal('TOO_LARGE', payloadMessage, [p.subject('append', 'k'), 'x']);
      for (const bytes of [524_289, 1_000_000, p.documented(1_048_576)])
        await p.expectRefusal('TOO_LARGE', payloadMessage, [p.subject('put', 'k'), Buffer.alloc(bytes)]);
    },
  },
  'value in one bucket': {
    bucket: { maxValueBytes: 100 },
    async run(p) {
      await p.expectSuccess(p.subject('put', 'k'), Buffer.alloc(100));
      await p.expectRefusal('TOO_LARGE', /100 bytes/, [p.subject('put', 'k'), Buffer.alloc(101)]);
      await p.expectRefusal('TOO_LARGE', /would exceed the maximum value size/, [p.subject('append', 'k'), 'x']);
    },
  },
  counter: {
    async run(p) {
      for (const sign of [1, -1]) {
        await p.expectSuccess(p.subject('incr', `${sign}`), `${sign * Number.MAX_SAFE_INTEGER}`);
        await p.expectRefusal('BAD_REQUEST', /2\^53/, [p.subject('incr', `${sign}`), `${sign}`]);
      }
    },
  },
  TTL: {
    async run(p) {
      await p.expectSuccess(p.subject('put'), { key: 'k', value: 'v', ttlMs: 10 * yearMs });
      for (const ttlMs of [10 * yearMs + 1, Number.MAX_SAFE_INTEGER])
        await p.expectRefusal('BAD_REQUEST', /ten years/, [p.subject('touch'), { key: 'k', ttlMs }]);
    },
  },
  'versions of a key': {
    bucket: { history: 64 },
    async run(p) {
      const history = p.documented(64);
      for (let at = 0; at <= history; at++) await p.expectSuccess(p.subject('put', 'k'), Buffer.of(at));
      p.t.same(
        await versionsOf(p),
        times(history, (at) => at + 1),
      );
      const command = p.node.client.admin.manage({ op: 'configureBucket', name: p.bucket, history: history + 1 });
      await p.t.rejects(command, { code: 'BAD_REQUEST', message: /1 to 64/ });
    },
  },
  'bytes of all versions of a key': {
    bucket: { history: 64 },
    async run(p) {
      const bytes = Math.floor(p.documented(900_000) / 3) - 100;
      for (let at = 0; at < 5; at++) await p.expectSuccess(p.subject('put', 'k'), Buffer.alloc(bytes, at));
      p.t.same(await versionsOf(p), [2, 3, 4]);
    },
  },
  'bytes of a bucket': {
    bucket: { maxBytes: 20_000 },
    async run(p) {
      const value = Buffer.alloc(7000);
      await p.expectSuccess(p.subject('put', '{a}1'), value);
      await p.expectRefusal('BUCKET_FULL', /is full/, [p.subject('put', '{a}2'), Buffer.alloc(14_000)]);
      await p.node.client.admin.manage({ op: 'configureBucket', name: p.bucket, evict: 'fifo' });
      for (const key of ['{a}2', '{a}3', '{a}4']) await p.expectSuccess(p.subject('put', key), value);
      // A shard is within its share of the quota only once writes pause.
      await until('one key is left', async () => (await p.keys()).length === 1);
      p.t.same(await p.keys(), ['{a}4'], 'the older keys were evicted');
      await p.node.client.admin.manage({ op: 'configureBucket', name: p.bucket, evict: 'none', history: 2 });
      await p.node.client.deleteMany(p.bucket, await p.keys());
      await p.expectSuccess(p.subject('put', '{a}5'), value);
    },
  },
};
