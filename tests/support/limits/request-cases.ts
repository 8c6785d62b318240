/** The limits of one request. */
import {
  contentTypeHeader,
  decodePublicAnswer,
  encodePublicRequest,
  orderHeader,
} from '../../../src/protocol/wire/index.js';
import { type Failure, hangTimeoutMs } from './node.js';
import { type LimitCases, type Probe, times } from './probe.js';

const mebibyte = 2 ** 20;
const puts = (count: number): object[] => times(count, (at) => ({ op: 'put', key: `${at}`, value: 'v' }));

/** Three values, of which one message holds two. Returns the operations that read them. */
async function largeValues(p: Probe): Promise<object[]> {
  const keys = ['a', 'b', 'c'];
  for (const key of keys) await p.done(p.subject('put', key), Buffer.alloc(400_000, 'v'));
  return keys.map((key) => ({ op: 'get', key }));
}

export const requestCases: LimitCases = {
  'request message': {
    async run(p) {
      const put = () => p.node.client.put(p.bucket, 'k', Buffer.alloc(p.stated(1) * mebibyte));
      await p.refused('TOO_LARGE', /the limit with this NATS server is/, put);
    },
  },
  'response message': {
    async run(p) {
      const ops = await largeValues(p);
      const page = await p.json<{ items: unknown[]; more: boolean }>(p.subject('scan'));
      p.t.same([page.items.length, page.more], [2, true], 'a scan returns a shorter page');
      const { results } = await p.json<{ results: { error?: Failure }[] }>(p.subject('batch'), { ops });
      const failures = results.flatMap(({ error }) => error ?? []);
      p.t.equal(failures.length, 1);
      p.checkRefusal(failures[0], 'TOO_LARGE', /request it separately/);
    },
  },
  headers: {
    async run(p) {
      const maxBytes = p.stated(8192);
      await p.done(p.subject('put', 'k'), 'v', { Note: 'x'.repeat(maxBytes - 100) });
      await p.refused('BAD_REQUEST', /8192 bytes/, [p.subject('put', 'k'), 'w', { Note: 'x'.repeat(maxBytes) }]);
    },
  },
  'request id': {
    async run(p) {
      const requestId = 'r'.repeat(p.stated(256));
      await p.done(p.subject('incr'), { key: 'k', requestId });
      await p.refused('BAD_REQUEST', /256 characters/, [p.subject('incr'), { key: 'k', requestId: `${requestId}r` }]);
    },
  },
  filter: {
    async run(p) {
      const patterns = (count: number) => ({ filter: times(count, (at) => `${at}.*`).join(' ') });
      await p.done(p.subject('count'), patterns(p.stated(32)));
      await p.refused('TOO_LARGE', /32 patterns/, [p.subject('count'), patterns(33)]);
      await p.done(p.subject('count'), { filter: 'x'.repeat(p.stated(2048)) });
      await p.refused('TOO_LARGE', /2048 bytes/, [p.subject('watch'), { filter: 'x'.repeat(2049) }]);
    },
  },
  '`beat` subject of a watch': {
    async run(p) {
      const beat = 'b'.repeat(p.stated(200));
      await p.done(p.subject('watch'), { beat });
      await p.refused('BAD_REQUEST', /at most 200 characters/, [p.subject('watch'), { beat: `${beat}b` }]);
    },
  },
  'time-out': {
    async run(p) {
      for (const timeoutMs of [p.stated(600_000) + 1, 2 ** 31, Number.MAX_SAFE_INTEGER]) {
        await p.done(p.subject('put'), { key: 'k', value: `${timeoutMs}`, timeoutMs });
        p.t.match(await p.json(p.subject('scan'), { timeoutMs }), { items: [{ value: `${timeoutMs}` }] });
      }
    },
  },
  'operations of a batch': {
    async run(p) {
      const count = p.stated(1000);
      await p.refused('TOO_LARGE', /at most 1000 operations/, [p.subject('batch'), { ops: puts(count + 1) }]);
      await p.refused('TOO_LARGE', /at most 1000 operations/, [
        p.subject('batch'),
        { ops: times(300_000, () => ({})) },
      ]);
      await p.done(p.subject('batch'), { ops: puts(count), timeoutMs: hangTimeoutMs });
      p.t.equal((await p.keys()).length, count);
    },
  },
  'items of a scan or find': {
    async run(p) {
      const limit = p.stated(10_000);
      await p.done(p.subject('scan'), { limit });
      await p.refused('BAD_REQUEST', /at most 10000/, [p.subject('scan'), { limit: limit + 1 }]);
      await p.refused('BAD_REQUEST', /at most 10000/, [p.subject('find'), { where: { i: 1 }, limit: limit + 1 }]);
    },
  },
  'steps of a transaction': {
    async run(p) {
      const count = p.stated(128);
      const absent = (length: number): object[] => times(length, (at) => ({ key: `${at}`, revision: 0 }));
      const full = { if: absent(count), ...Object.fromEntries(['then', 'else'].map((name) => [name, puts(count)])) };
      for (const name of Object.keys(full)) {
        const longer = { ...full, [name]: name === 'if' ? absent(count + 1) : puts(count + 1) };
        await p.refused('TOO_LARGE', /at most 128 .*, not 129/, [p.subject('txn'), longer]);
      }
      await p.done(p.subject('txn'), { ...full, timeoutMs: hangTimeoutMs });
      p.t.equal((await p.keys()).length, count);
    },
  },
  'transactions of a batch': {
    async run(p) {
      const count = p.stated(128);
      const errorOf = async (length: number, first = 0) => {
        const batch = times(length, (at) => ({
          ...Object.fromEntries([['then', [{ op: 'incr', key: Buffer.from('k') }]]]),
          requestId: `${first + at}`,
          timeoutMs: hangTimeoutMs,
        }));
        const headers = {
          [contentTypeHeader]: 'application/protobuf',
          [orderHeader]: `7 ${first + 1}${' 1'.repeat(length - 1)}`,
        };
        const { body } = await p.node.ask(
          p.subject('txn'),
          encodePublicRequest('KvTransactionRequest', { batch }),
          headers,
        );
        return decodePublicAnswer('KvTransactionAnswer', body).error as Failure | undefined;
      };
      p.checkRefusal(await errorOf(count + 1), 'TOO_LARGE', /at most 128 transactions, not 129/);
      p.t.same(await p.keys(), []);
      // A slow node answers a part of a batch, and the client sends the rest again.
      for (let done = 0, round = 0; done < count && round < count; round++) {
        p.t.notOk(await errorOf(count - done, done));
        done = Number(await p.done(p.subject('get', 'k')));
      }
      p.t.equal(await p.done(p.subject('get', 'k')), `${count}`);
    },
  },
  'buckets in the subject of a transaction': {
    async run(p) {
      const others = times(p.stated(10), (at) => `other${at}`);
      const own = p.subject('txn').split('.').at(-1) as string;
      const subjectOf = (buckets: readonly string[]): string => `kv.txn.+.${[own, ...buckets].sort().join('.')}`;
      const transaction = { if: [{ bucket: own, key: 'a', revision: 0 }], timeoutMs: hangTimeoutMs };
      await p.done(subjectOf(others.slice(1)), transaction);
      await p.refused('TOO_LARGE', /at most 10 buckets, not 11/, [subjectOf(others), transaction]);
    },
  },
  'values that a transaction reads': {
    async run(p) {
      const transaction = { if: [{ key: 'a', revision: 0 }], else: [...(await largeValues(p)), ...puts(1)] };
      await p.refused('TOO_LARGE', /do not fit into one message/, [p.subject('txn'), transaction]);
    },
  },
};
