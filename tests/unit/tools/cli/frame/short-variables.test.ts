/**
 * Goal: the variable of a short option applies where release 0.4 read it, and makes no command fail that 0.4 or 0.5 ran
 * without reading it. Method: what kvctl passes to a fake client. tests/system/cli/variables.test.ts has real buckets.
 */
import test from '#ava';
import { bucketId, nodeId } from '../../../../../src/base/index.js';
import { aBucket, aClusterMap } from '../../../../support/builders/maps.js';
import { FakeClient, fakeServerEnv, kvctl } from '../../../../support/fakes/fake-client.js';

const merging = { kind: 'siblings', writeQuorum: 2, readQuorum: 2, isStrict: false } as const;
const buckets = [aBucket(), aBucket({ id: bucketId(2), name: 'carts', mode: 'leaderless', merging })];

async function ran(line: string, variables: Record<string, string>) {
  const client = new FakeClient();
  client.clusterMap = { map: aClusterMap([nodeId('n1')], [], { buckets, replication: 3 }), leaders: [] };
  for (const key of ['eu/1', 'us/1', 'us/2']) await client.put('default', key, '1');
  client.calls.length = 0;
  const { code, out, err } = await kvctl(line.split(' '), { client, env: { ...fakeServerEnv, ...variables } });
  return { code, out: String(out), err, calls: client.calls, options: client.calls.at(-1)?.options };
}

test('KVCTL_P is the prefix of count and find, unless the line has one', async (t) => {
  const variables = { KVCTL_P: 'eu/' };
  t.like(await ran('count', variables), { code: 0, out: '1\n' });
  t.like(await ran('count us/', variables), { code: 0, out: '2\n' });
  t.like(await ran('count -p us/', variables), { code: 0, out: '2\n' });
  t.like(await ran('count', { KVCTL_PREFIX: 'eu/' }), { code: 0, out: '3\n' });
  t.like((await ran('find age --count', variables)).calls[0]?.options, { prefix: Buffer.from('eu/') });
});

test('two prefixes on the line are refused, even if one equals the variable or is attached to -p', async (t) => {
  t.regex((await ran('keys us/ --prefix eu/', { KVCTL_PREFIX: 'eu/' })).err, /two prefixes are given/);
  t.regex((await ran('keys us/ -p/eu', {})).err, /two prefixes are given/);
});

test('KVCTL_W is the quorum of writes to a leaderless bucket, and of no others', async (t) => {
  const writes = ['put k v', 'mset a 1 b 2', 'del us/1', 'del us/1 us/2', 'del -y -p us/', 'incr n'];
  for (const line of writes) {
    t.like(await ran(`${line} -b carts`, { KVCTL_W: '3' }), { code: 0, options: { writeQuorum: 3 } }, line);
    t.like(await ran(`${line} -b carts -W1`, { KVCTL_W: '3' }), { code: 0, options: { writeQuorum: 1 } }, line);
    t.like(await ran(line, { KVCTL_W: '3' }), { code: 0, options: { writeQuorum: undefined } }, line);
  }
  t.like(await ran('put k v -W3', { KVCTL_W: '3' }), { options: { writeQuorum: 3 } });
});

test('a KVCTL_W that cannot be a quorum is ignored with a warning', async (t) => {
  for (const text of ['true', '0', '4']) {
    const result = await ran('put k v -b carts', { KVCTL_W: text });
    t.like(result, { code: 0, options: { writeQuorum: undefined } }, text);
    t.regex(result.err, /KVCTL_W is ignored/);
  }
});

test('a switch leaves the variable of its letter alone if that is neither on nor off', async (t) => {
  t.like(await ran('keys', { KVCTL_R: '2' }), { code: 0, out: 'eu/1\nus/1\nus/2\n' });
  t.like(await ran('keys', { KVCTL_R: 'on' }), { code: 0, out: 'us/2\nus/1\neu/1\n' });
  t.regex((await ran('del -p us/', { KVCTL_Y: 'maybe' })).err, /pass --yes/);
});
