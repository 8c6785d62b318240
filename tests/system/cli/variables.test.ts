/**
 * Goal: a script that sets KVCTL_W and KVCTL_R gets its quorums, as with release 0.4, and none of its commands fails that
 * release 0.4 or 0.5 ran. Method: kvctl against real nodes.
 */
import t from '#tap';
import { readyCluster } from '../../support/cluster.js';
import { until } from '../../support/until.js';

const cluster = await readyCluster(t, { inProcess: true, shards: 2 });

async function ran(line: string, env: Record<string, string>) {
  const { code, stdout, stderr } = await cluster.kvctl([...line.split(' '), '-o', 'json'], { env });
  if (code !== 0) throw new Error(`kvctl ${line} exited with ${code}: ${stderr}`);
  return { data: JSON.parse(String(stdout)), stderr };
}

const quorumsOf = ({ data: { bucket } }: Awaited<ReturnType<typeof ran>>) => [bucket.writeQuorum, bucket.readQuorum];

t.test('the variables set the quorums of a leaderless bucket and of its writes', async (t) => {
  t.same(quorumsOf(await ran('bucket create carts --kind leaderless', { KVCTL_W: '3', KVCTL_R: '1' })), [3, 1]);
  t.same(quorumsOf(await ran('bucket config carts -R 2', { KVCTL_W: '1', KVCTL_R: '3' })), [1, 2]);
  // A slow replica makes the write miss a quorum of 3, but two copies cannot miss the bucket's own quorum of 1.
  const { data } = await ran('put -b carts k v', { KVCTL_W: '3' });
  t.ok(data.copies === 3 || data.quorum === 'missed', JSON.stringify(data));
});

t.test('a bucket that would refuse the variables does without them', async (t) => {
  const env = { KVCTL_W: '3', KVCTL_R: '1' };
  t.match((await ran('bucket create jobs', env)).stderr, /ignored KVCTL_W and KVCTL_R: .* leaderless/);
  t.equal((await ran('bucket config jobs --ttl 1h', env)).data.bucket.ttlMs, 3_600_000);
  for (const line of ['put k 1', 'mset a 1 b 2', 'incr k', 'touch k --forever', 'del k', 'del -y -p a'])
    await ran(`${line} -b jobs`, env);
  t.equal((await ran('count -b jobs', {})).data.count, 1);
  for (const text of ['true', '1000'])
    t.same(quorumsOf(await ran(`bucket create with-${text} --kind leaderless`, { KVCTL_R: text })), [2, 2]);
  t.equal((await cluster.kvctl(['bucket', 'create', 'typed', '-W3'], { env })).code, 2);
});

t.test('bucket config without a setting on the command line changes no quorum', async (t) => {
  await ran('bucket create shown --kind leaderless', {});
  const shown = await ran('bucket config shown', { KVCTL_W: '1' });
  t.same(quorumsOf(shown), [2, 2]);
  t.match(shown.stderr, /ignored KVCTL_W.* use -W/);
  t.same(quorumsOf(await ran('bucket config shown', { KVCTL_W: '1', KVCTL_TTL: '1h' })), [2, 2]);
  t.same(quorumsOf(await ran('bucket config shown --strict', { KVCTL_W: '3' })), [3, 2]);
});

t.test('a valid variable counts beside an invalid one', async (t) => {
  const withW = await ran('bucket create valid-w --kind leaderless', { KVCTL_W: '3', KVCTL_R: 'true' });
  t.same(quorumsOf(withW), [3, 2]);
  t.match(withW.stderr, /ignored KVCTL_R: /);
  const withR = await ran('bucket create valid-r --kind leaderless', { KVCTL_W: '1000', KVCTL_R: '3' });
  t.same(quorumsOf(withR), [2, 3]);
  t.match(withR.stderr, /ignored KVCTL_W: /);
});

t.test('status and node ls do not fail for a variable that is meant for something else', async (t) => {
  const { data } = await until('the cluster is healthy', () => ran('status', { KVCTL_V: '0.4', KVCTL_VERBOSE: '2' }));
  t.ok(data.verdict);
  t.equal((await ran('node ls', { KVCTL_W: '3' })).stderr, '');
});
