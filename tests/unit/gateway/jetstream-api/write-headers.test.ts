/** Goal: every form of `Nats-TTL` that nats-server accepts has its meaning. */
import test from '#ava';
import { parseWriteRequest, writeOptionsFor } from '../../../../src/gateway/jetstream-api/write-headers.js';
import { Mark, maxTtlMs } from '../../../../src/protocol/wire/index.js';

const requestOf = (headers: Record<string, string>) => parseWriteRequest('b', 'k', Buffer.from('v'), headers);

function ttlOf(text: string, bucketTtlMs = 0): number | string | undefined {
  const request = requestOf({ 'Nats-TTL': text });
  return 'error' in request ? 'invalid' : writeOptionsFor({ ttlMs: bucketTtlMs } as never, request).ttlMs;
}

test('a TTL is a Go duration or a number of seconds', (t) => {
  const expected = {
    '90': 90_000,
    '1h0m1s': 3_601_000,
    '+5s': 5000,
    '.5h': 1_800_000,
    '1.m': 60_000,
    '1.1s': 1100,
    '5000000us': 5000,
    '5000000µs': 5000,
    '5000000μs': 5000,
    '9000000000ns': 9000,
    '200000h': maxTtlMs,
    '': undefined,
    '00': undefined,
    '0': 'invalid',
    '0s': 'invalid',
    '-5s': 'invalid',
    '5s5': 'invalid',
    '500ms': 500,
    '2 days': 172_800_000,
  };
  t.deepEqual(Object.fromEntries(Object.keys(expected).map((text) => [text, ttlOf(text)])), expected);
});

test('never outlasts the TTL of the bucket, and the marker TTL', (t) => {
  t.deepEqual([ttlOf('never'), ttlOf('NEVER', 1000)], [undefined, maxTtlMs]);
  t.like(requestOf({ 'KV-Operation': 'PURGE', 'Nats-TTL': 'never' }), { valueOrMark: Mark.Purge });
  t.like(requestOf({ 'KV-Operation': 'PURGE', 'Nats-TTL': '5s' }), { valueOrMark: Mark.Transient });
});

test('an empty expected sequence is a condition that no key meets', (t) => {
  const request = parseWriteRequest('b', 'k', Buffer.from('v'), { 'Nats-Expected-Last-Subject-Sequence': '' });
  t.like(request, { conditions: { ifRevision: 2 ** 48 - 1 } });
});
