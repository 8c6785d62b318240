/**
 * Goal: shell completion offers what is valid at a position, queries the cluster for names, and never runs a command or
 * prints an error.
 */
import test from '#ava';
import { bucketId, nodeId, RingraftError, shardId } from '../../../../../src/base/index.js';
import { aBucket, aClusterMap, aMapShard } from '../../../../support/builders/maps.js';
import { FakeClient, type FakeRunOptions, kvctl } from '../../../../support/fakes/fake-client.js';

const n1 = nodeId('n1');
const map = aClusterMap([n1, nodeId('n2')], [aMapShard({ id: shardId(1), arcStart: 0, arcEnd: 0xffffffff }, [n1])], {
  buckets: [
    aBucket(),
    aBucket({ id: bucketId(2), name: 'cities' }),
    aBucket({ id: bucketId(3), name: 'gone', isRemoved: true }),
  ],
});

function client(): FakeClient {
  const fake = new FakeClient();
  fake.clusterMap = { map, leaders: [n1] };
  return fake;
}

/** `line` is the command line so far. Its last word is incomplete. */
async function offered(line: string, options: FakeRunOptions = {}): Promise<readonly string[]> {
  const { code, out, err } = await kvctl(['--get-yargs-completions', ...line.split(' ')], {
    client: client(),
    ...options,
  });
  if (code !== 0 || err !== '') throw new Error(`${code}: ${err}`);
  return out
    .toString()
    .split('\n')
    .filter((word) => word !== '');
}

test('names of nodes, shards and buckets come from the cluster', async (t) => {
  for (const line of [
    'node drain ',
    'node drain --wait n',
    'metrics ',
    'shard transfer-leader 1 --to ',
    'fault flaky n1 ',
  ]) {
    t.deepEqual(await offered(`kvctl ${line}`), ['n1', 'n2'], line);
  }
  for (const line of ['shard info ', 'shard move ']) t.deepEqual(await offered(`kvctl ${line}`), ['0', '1'], line);
  for (const line of ['-b ', 'get -b c', 'scan --bucket = c', 'bucket rm ']) {
    t.deepEqual(await offered(`kvctl ${line}`), ['default', 'cities'], line);
  }
});

test('nothing is offered for a file or a new name, so that the shell falls back to its default', async (t) => {
  for (const line of ['import ', 'put k --from-file ', '-c ', 'get k --timeout ']) {
    t.deepEqual(await offered(`kvctl ${line}`), [], line);
  }
  t.false((await offered('kvctl node add ')).includes('n1'));
  t.false((await offered('kvctl bucket create ')).includes('cities'));
});

test('commands, options and choices are offered', async (t) => {
  t.true((await offered('kvctl ')).includes('scan'));
  t.true((await offered('kvctl get')).includes('getdel'), 'a word that is a command may become another one');
  t.deepEqual(await offered('kvctl get k --consistency '), ['linearizable', 'lease', 'quorum', 'one']);
  t.true((await offered('kvctl get -')).includes('--available'));
  t.deepEqual(await offered('kvctl completion '), ['bash', 'zsh', 'fish']);
});

test('without a cluster, completion is silent and uses a short timeout; no command runs', async (t) => {
  const absent = new FakeClient();
  t.deepEqual(await offered('kvctl node drain ', { client: absent }), []);
  const failing = client();
  failing.map = async () => {
    throw new RingraftError('TIMEOUT', 'no answer');
  };
  t.deepEqual(await offered('kvctl node drain ', { client: failing }), []);
  const asked = client();
  await offered('kvctl del a', { client: asked });
  t.deepEqual(asked.calls, []);
  const { requests } = await kvctl(['--get-yargs-completions', 'kvctl', 'node', 'drain', ''], { client: client() });
  t.is(requests[0]?.timeoutMs, 1000);
});

test('the script is for the shell that is named, whatever the environment says', async (t) => {
  const script = async (...argv: string[]): Promise<string> => {
    const { code, out } = await kvctl(['completion', ...argv]);
    t.is(code, 0);
    return out.toString();
  };
  t.regex(await script('bash'), /SHELL=bash kvctl --get-yargs-completions[\s\S]*complete -o bashdefault/);
  t.regex(await script('zsh'), /^#compdef kvctl\n[\s\S]*SHELL=zsh kvctl --get-yargs-completions/);
  t.regex(await script('fish'), /^complete -f -c kvctl -a '\(SHELL=fish kvctl --get-yargs-completions/m);
  t.regex(await script(), /kvctl --get-yargs-completions/);
  t.is((await kvctl(['completion', 'tcsh'])).code, 2);
});
