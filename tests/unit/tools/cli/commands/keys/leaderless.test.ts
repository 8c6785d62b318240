/**
 * Goal: kvctl sends the right requests to leaderless buckets, and prints their responses correctly. Method: run() over
 * an in-memory client.
 */
import test from '#ava';
import type { BatchOperation, BatchResult, GetResult } from '../../../../../../src/protocol/calls/index.js';
import { FakeClient, kvctl } from '../../../../../support/fakes/fake-client.js';

const merged = { context: 'AQx', copies: 2, quorum: 'met' } as const;
const served = { consistency: 'quorum', maybeStale: true, overlap: false, ...merged } as const;

/** Responds as a leaderless bucket would, whatever it holds. */
class Merging extends FakeClient {
  readonly asked: BatchOperation[] = [];
  value: Partial<GetResult> = {};
  result: unknown = merged;

  override async get(): Promise<GetResult> {
    return { value: Buffer.from('pears'), revision: 0, ...served, ...this.value };
  }

  override async put(bucket: string, key: string, value: string, options = {}) {
    await super.put(bucket, key, value, options);
    return { revision: 0, ...merged, ...(this.result as object) };
  }

  override run = async (_bucket: string, operation: BatchOperation): Promise<BatchResult> => {
    this.asked.push(operation);
    return { op: operation.op, result: this.result } as BatchResult;
  };
}

const ran = async (client: FakeClient, ...argv: string[]) => {
  const { code, out, err } = await kvctl(argv, { client });
  return { code, out: out.toString(), err };
};

test('get prints all siblings, and says how to replace them with one value', async (t) => {
  const client = new Merging();
  client.value = { siblings: [Buffer.from('pears'), Buffer.from('plums')] };
  t.deepEqual(await ran(client, 'get', 'my cart'), {
    code: 0,
    out: 'pears\nplums\n',
    err: "kvctl: the key has 2 siblings (concurrent values). To replace them with one value: kvctl -b default put 'my cart' VALUE --context=AQx\n",
  });
  const { out, err } = await ran(client, 'get', 'cart', '-o', 'json');
  t.deepEqual(JSON.parse(out), { key: 'cart', value: 'pears', siblings: ['pears', 'plums'], ...served });
  t.is(err, '');
  t.is((await ran(client, 'mget', 'cart', '-o', 'raw')).out, 'cart\tpears\ncart\tplums\n');
  t.regex((await ran(client, 'mget', 'cart')).out, /cart.*pears\ncart.*plums\n$/);
  client.value = { siblings: [Buffer.from('pears'), Buffer.of(0xff)] };
  t.deepEqual(JSON.parse((await ran(client, 'get', 'cart', '-o', 'json')).out).siblings, ['pears', { base64: '/w==' }]);
});

test('a single value is printed like any other, without a revision', async (t) => {
  const client = new Merging();
  t.deepEqual(await ran(client, 'get', 'cart'), { code: 0, out: 'pears', err: '' });
  t.false('revision' in JSON.parse((await ran(client, 'get', 'cart', '-o', 'json')).out));
});

test('options of leaderless buckets reach the client', async (t) => {
  const client = new Merging();
  const options = ['--field', 'f', '--context=AQx', '-W', '3', '--strict'];
  t.is((await ran(client, 'put', 'k', 'v', ...options)).code, 0);
  const expected = { field: Buffer.from('f'), context: 'AQx', writeQuorum: 3, strict: true, timeoutMs: 5000 };
  t.deepEqual(client.calls.at(-1)?.options, expected);
  const { code } = await kvctl(['put', 'k', 'v'], { client, env: { NATS_URL: 'nats://fake:1', KVCTL_CONTEXT: 'old' } });
  t.deepEqual([code, client.calls.at(-1)?.options], [0, { timeoutMs: 5000 }]);
  t.is((await ran(client, 'put', 'k', 'v', '-W', 'many')).code, 2);
});

test('a write that reached too few replicas says so, and succeeds', async (t) => {
  const client = new Merging();
  client.result = { copies: 1, quorum: 'missed' };
  const { code, out, err } = await ran(client, 'put', 'k', 'v');
  t.deepEqual([code, out], [0, '']);
  t.is(
    err,
    "kvctl: quorum missed: stored on 1 node, because too few of the key's replicas responded. Check `kvctl status`, or use --strict to fail instead\n",
  );
});

test('members are added to and removed from sets, and are listed one per line', async (t) => {
  const client = new Merging();
  t.deepEqual(await ran(client, 'add', 'tags', 'red', '--ttl', '1h'), { code: 0, out: '', err: '' });
  t.like(client.asked.at(-1), { op: 'add', key: Buffer.from('tags'), member: Buffer.from('red') });
  t.like(client.asked.at(-1)?.options, { ttlMs: 3_600_000 });
  t.deepEqual(JSON.parse((await ran(client, 'remove', 'tags', 'red', '-o', 'json')).out), { key: 'tags', ...merged });
  client.result = { members: [Buffer.from('blue'), Buffer.from('red')], ...served };
  t.is((await ran(client, 'members', 'tags', '-R', '2')).out, 'blue\nred\n');
  t.like(client.asked.at(-1)?.options, { readQuorum: 2 });
  const { members } = JSON.parse((await ran(client, 'members', 'tags', '-o', 'json')).out);
  t.deepEqual(members, ['blue', 'red']);
  client.result = { found: false, ...served };
  t.deepEqual(await ran(client, 'contains', 'tags', 'green'), { code: 3, out: 'false\n', err: '' });
  client.result = { found: true, ...served };
  t.deepEqual(await ran(client, 'contains', 'tags', 'red'), { code: 0, out: 'true\n', err: '' });
  t.is((await ran(client, 'add', 'tags')).code, 2);
});

test('every new command has examples', async (t) => {
  for (const name of ['add', 'remove', 'contains', 'members', 'enable', 'disable']) {
    t.regex((await ran(new FakeClient(), name, '--help')).out, new RegExp(`Examples:\\n +kvctl ${name} `), name);
  }
});
