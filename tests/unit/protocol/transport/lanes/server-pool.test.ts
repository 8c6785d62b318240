/**
 * Goal: a connection tries every allowed server in turn, with the credentials and the transport that its URL specifies.
 */
import test from '#ava';
import { parseNatsAddress } from '../../../../../src/base/index.js';
import { ServerPool } from '../../../../../src/protocol/transport/lanes/server-pool.js';

const inOrder = (): number => 0;
const rounds = (pool: ServerPool, count: number): string[] => Array.from({ length: count }, () => pool.next().host);

test('a URL is parsed in its usual forms, and shown without secrets', (t) => {
  const cases: [string, object][] = [
    ['nats://a.example', { host: 'a.example', port: 4222, shown: 'nats://a.example' }],
    ['a:1', { host: 'a', port: 1, shown: 'a:1' }],
    ['[::1]:5', { host: '::1', port: 5, shown: '[::1]:5' }],
    ['::1', { host: '::1', port: 4222, shown: '::1' }],
    ['tls://u:p@h:7/', { host: 'h', port: 7, shown: 'tls://h:7/', user: 'u', password: 'p' }],
    ['nats://u:a%40b%@h', { host: 'h', port: 4222, shown: 'nats://h', user: 'u', password: 'a%40b%' }],
    ['nats://u:a@b:1@h:2', { host: 'h', port: 2, shown: 'nats://h:2', user: 'u', password: 'a@b:1' }],
    ['t0ken@h', { host: 'h', port: 4222, shown: 'h', token: 't0ken' }],
  ];
  for (const [text, parts] of cases) t.deepEqual(parseNatsAddress(text) as object, parts, text);
  t.deepEqual(
    ['nats://u:p@a', 't@b:1'].map((server) => parseNatsAddress(server).shown),
    ['nats://a', 'b:1'],
  );
});

test('servers are tried in turn, including discovered ones, and configured ones are never dropped', (t) => {
  const pool = new ServerPool(['tls://u:p@one.example', 'two:2'], inOrder);
  t.deepEqual(rounds(pool, 3), ['one.example', 'two', 'one.example']);
  const teller = pool.next().host === 'two' ? pool.next() : undefined;
  if (teller === undefined) throw new Error('the order changed');
  pool.updateDiscovered(teller, ['10.0.0.1:4222', 'three:4222', 'one.example:4222']);
  t.is(pool.size, 4);
  const told = Array.from({ length: 4 }, () => pool.next()).find(({ host }) => host === '10.0.0.1');
  t.like(told, { user: 'u', password: 'p', certificateName: 'one.example', requiresTls: true });
  pool.updateDiscovered(teller, ['three:4222']);
  t.deepEqual(rounds(pool, 3).sort(), ['one.example', 'three', 'two']);
  pool.updateDiscovered(teller, []);
  t.deepEqual(rounds(pool, 2).sort(), ['one.example', 'two']);
});
