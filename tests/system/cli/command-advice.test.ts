/**
 * Goal: when a node refuses a request, kvctl names the argument that was typed, and shows a command that works.
 * Method: kvctl against real nodes.
 */
import t from '#tap';
import { readyCluster } from '../../support/cluster.js';

const cluster = await readyCluster(t, { inProcess: true, shards: 2 });
await cluster.output('bucket', 'create', 'jobs');
await cluster.output('bucket', 'create', 'sequence', '--kind', 'ordered');
await cluster.output('bucket', 'create', 'loose', '--mode', 'leaderless');

t.test('a lease name without a hash tag gets the command with one', async (t) => {
  const refused = await cluster.kvctl(['lease', 'grant', 'mine', '60', '-b', 'jobs']);
  t.equal(refused.code, 2);
  t.match(refused.stderr, /must contain a hash tag.* For example: kvctl lease grant '\{mine\}' 60 -b jobs\n$/);
  t.match(await cluster.output('lease', 'grant', '{mine}', '60', '-b', 'jobs'), /^revision \d+\n$/);
});

t.test('a lease that is refused for another reason gets no advice about tags', async (t) => {
  for (const [name, ttl, bucket] of [
    ['mine', '60', 'loose'],
    ['mine', '1ms', 'sequence'],
    ['{other}', '1ms', 'jobs'],
  ] as const) {
    const refused = await cluster.kvctl(['lease', 'grant', name, ttl, '-b', bucket]);
    t.equal(refused.code, 2, bucket);
    t.notMatch(refused.stderr, /For example: kvctl lease grant/, bucket);
  }
});

t.test('--after-revision is refused by name in a bucket that is not ordered', async (t) => {
  for (const bucket of ['jobs', 'loose']) {
    const { code, stderr } = await cluster.kvctl(['watch', '--after-revision', '1', '-b', bucket]);
    const problem = `--after-revision requires an ordered bucket, and bucket ${bucket} is not ordered`;
    t.same([code, stderr], [2, `kvctl: BAD_REQUEST: ${problem}. To resume a watch, use --since-file FILE\n`]);
  }
});
