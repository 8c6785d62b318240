/** The limits of one request. */
import {
  callOrderHeader,
  contentTypeHeader,
  decodePublicResponse,
  encodePublicRequest,
} from '../../../src/protocol/wire/index.js';
import { hangTimeoutMs, type RequestFailure } from './node.js';
import { type LimitCases, type LimitProbe, times } from './probe.js';

const mebibyte = 2 ** 20;
const puts = (count: number): object[] => times(count, (at) => ({ op: 'put', key: `${at}`, value: 'v' }));

/** Three values, of which one message holds two. Returns the operations that read them. */
async function largeValues(p: LimitProbe): Promise<object[]> {
  const keys = ['a', 'b', 'c'];
  for (const key of keys) await p.expectSuccess(p.subject('put', key), Buffer.alloc(400_000, 'v'));
  return keys.map((key) => ({ op: 'get', key }));
}

export const requestCases: LimitCases = {
  'request message': {
    async run(p) {
      const put = () => p.node.client.put(p.bucket, 'k', Buffer.alloc(p.documented(1) * mebibyte));
      await p.expectRefusal('TOO_LARGE', /this NATS server/, put);
    },
  },
  'response message': {
    async run(p) {
      const ops = await largeValues(p);
      const page = await p.json<{ items: unknown[]; more: boolean }>(p.subject('scan'));
      p.t.same([page.items.length, page.more], [2, true], 'a scan returns a shorter page');
      const { results } = await p.json<{ results: { error?: RequestFailure }[] }>(p.subject('batch'), { ops });
      const failures = results.flatMap(({ error }) => error ?? []);
      p.t.equal(failures.length, 1);
      p.checkRefusal(failures[0], 'TOO_LARGE', /request it separately/);
    },
  },
  headers: {
    async run(p) {
      const maxBytes = p.documented(8192);
      await p.expectSuccess(p.subject('put', 'k'), 'v', { Note: 'x'.repeat(maxBytes - 100) });
      await p.expectRefusal('BAD_REQUEST', /8192 bytes/, [p.subject('put', 'k'), 'w', { Note: 'x'.repeat(maxBytes) }]);
    },
  },
  'request id': {
    async run(p) {
      const requestId = 'r'.repeat(p.documented(256));
      await p.expectSuccess(p.subject('incr'), { key: 'k', requestId });
      await p.expectRefusal('BAD_REQUEST', /256 characters/, [
        p.subject('incr'),
        { key: 'k', requestId: `${requestId}r` },
      ]);
    },
  },
  filter: {
    async run(p) {
      const patterns = (count: number) => ({ filter: times(count, (at) => `${at}.*`).join(' ') });
      await p.expectSuccess(p.subject('count'), patterns(p.documented(32)));
      await p.expectRefusal('TOO_LARGE', /32 patterns/, [p.subject('count'), patterns(33)]);
      await p.expectSuccess(p.subject('count'), { filter: 'x'.repeat(p.documented(2048)) });
      await p.expectRefusal('TOO_LARGE', /2048 bytes/, [p.subject('watch'), { filter: 'x'.repeat(2049) }]);
    },
  },
  '`beat` subject of a watch': {
    async run(p) {
      const beat = 'b'.repeat(p.documented(200));
      await p.expectSuccess(p.subject('watch'), { beat });
      await p.expectRefusal('BAD_REQUEST', /at most 200 characters/, [p.subject('watch'), { beat: `${beat}b` }]);
    },
  },
  'time-out': {
    async run(p) {
      for (const timeoutMs of [p.documented(600_000) + 1, 2 ** 31, Number.MAX_SAFE_INTEGER]) {
        await p.expectSuccess(p.subject('put'), { key: 'k', value: `${timeoutMs}`, timeoutMs });
        p.t.match(await p.json(p.subject('scan'), { timeoutMs }), { items: [{ value: `${timeoutMs}` }] });
      }
    },
  },
  'operations of a batch': {
    async run(p) {
      const count = p.documented(1000);
      await p.expectRefusal('TOO_LARGE', /at most 1000 operations/, [p.subject('batch'), { ops: puts(count + 1) }]);
      await p.expectRefusal('TOO_LARGE', /at most 1000 operations/, [
        p.subject('batch'),
        { ops: times(300_000, () => ({})) },
      ]);
      await p.expectSuccess(p.subject('batch'), { ops: puts(count), timeoutMs: hangTimeoutMs });
      p.t.equal((await p.keys()).length, count);
    },
  },
  'items of a scan or find': {
    async run(p) {
      const limit = p.documented(10_000);
      await p.expectSuccess(p.subject('scan'), { limit });
      await p.expectRefusal('BAD_REQUEST', /at most 10000/, [p.subject('scan'), { limit: limit + 1 }]);
      await p.expectRefusal('BAD_REQUEST', /at most 10000/, [p.subject('find'), { where: { i: 1 }, limit: limit + 1 }]);
    },
  },
  'steps of a transaction': {
    async run(p) {
      const count = p.documented(128);
      const absenceConditions = (length: number): object[] => times(length, (at) => ({ key: `${at}`, revision: 0 }));
      const largestTransaction = {
        if: absenceConditions(count),
        ...Object.fromEntries(['then', 'else'].map((name) => [name, puts(count)])),
      };
      for (const name of Object.keys(largestTransaction)) {
        const oversizedTransaction = {
          ...largestTransaction,
          [name]: name === 'if' ? absenceConditions(count + 1) : puts(count + 1),
        };
        await p.expectRefusal('TOO_LARGE', /at most 128 .*, not 129/, [p.subject('txn'), oversizedTransaction]);
      }
      await p.expectSuccess(p.subject('txn'), { ...largestTransaction, timeoutMs: hangTimeoutMs });
      p.t.equal((await p.keys()).length, count);
    },
  },
  'transactions of a batch': {
    async run(p) {
      const count = p.documented(512);
      const errorOf = async (length: number, first = 0) => {
        const batch = times(length, (at) => ({
          ...Object.fromEntries([['then', [{ op: 'incr', key: Buffer.from('k') }]]]),
          requestId: `${first + at}`,
          timeoutMs: hangTimeoutMs,
        }));
        const headers = {
          [contentTypeHeader]: 'application/protobuf',
          [callOrderHeader]: `7 ${first + 1}${' 1'.repeat(length - 1)}`,
        };
        const { body } = await p.node.request(
          p.subject('txn'),
          encodePublicRequest('KvTransactionRequest', { batch }),
          headers,
        );
        return decodePublicResponse('KvTransactionAnswer', body).error as RequestFailure | undefined;
      };
      p.checkRefusal(await errorOf(count + 1), 'TOO_LARGE', /at most 512 transactions, not 513/);
      p.t.same(await p.keys(), []);
      // A slow node answers a part of a batch, and the client sends the rest again.
      for (let doneCount = 0, round = 0; doneCount < count && round < count; round++) {
        p.t.notOk(await errorOf(count - doneCount, doneCount));
        doneCount = Number(await p.expectSuccess(p.subject('get', 'k')));
      }
      p.t.equal(await p.expectSuccess(p.subject('get', 'k')), `${count}`);
    },
  },
  'buckets in the subject of a transaction': {
    async run(p) {
      const otherBuckets = times(p.documented(10), (at) => `other${at}`);
      const ownBucket = p.subject('txn').split('.').at(-1) as string;
      const subjectOf = (buckets: readonly string[]): string => `kv.txn.+.${[ownBucket, ...buckets].sort().join('.')}`;
      const transaction = { if: [{ bucket: ownBucket, key: 'a', revision: 0 }], timeoutMs: hangTimeoutMs };
      await p.expectSuccess(subjectOf(otherBuckets.slice(1)), transaction);
      await p.expectRefusal('TOO_LARGE', /at most 10 buckets, not 11/, [subjectOf(otherBuckets), transaction]);
    },
  },
  'values that a transaction reads': {
    async run(p) {
      const transaction = { if: [{ key: 'a', revision: 0 }], else: [...(await largeValues(p)), ...puts(1)] };
      await p.expectRefusal('TOO_LARGE', /do not fit into one message/, [p.subject('txn'), transaction]);
    },
  },
};
