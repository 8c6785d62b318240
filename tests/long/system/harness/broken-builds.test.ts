/** Goal: a kvd with a deliberate bug still runs, and a kvd that is given an unknown bug does not. */
import t from '#tap';
import { breakableKvdPath, brokenBuildEnvironment, brokenBuildNames } from '../../../harness/chaos/broken-builds.js';
import { kvdPath, runProgram, TestCluster } from '../../../support/cluster.js';

t.test('a kvd with an unknown bug name refuses to start', async (t) => {
  const env = brokenBuildEnvironment('read-with-quorum');
  const { code, stderr } = await runProgram(breakableKvdPath, ['--version'], { env });
  t.equal(code, 2);
  t.match(stderr, /KV_BROKEN is read-with-quorum; there are read-without-quorum/);
});

t.test('the bundled kvd, which would run as if nothing were broken, refuses to start', async (t) => {
  const { code, stderr } = await runProgram(kvdPath, ['--version'], { env: brokenBuildEnvironment('no-dedupe') });
  t.equal(code, 2);
  t.match(stderr, /cannot be broken/);
});

for (const name of brokenBuildNames) {
  t.test(`a cluster with the bug ${name} takes writes and serves reads`, async (t) => {
    const cluster = await TestCluster.start({ shards: 2, environment: brokenBuildEnvironment(name) });
    t.teardown(() => cluster.stop());
    for (const id of cluster.nodeIds) t.match(cluster.logOf(id), `broken on purpose: ${name}`);
    const client = await cluster.client();
    for (let n = 0; n < 20; n++) await client.put('default', `key-${n}`, Buffer.from(`value ${n}`));
    for (let n = 0; n < 20; n++) t.equal((await client.get('default', `key-${n}`))?.value.toString(), `value ${n}`);
    for (const id of cluster.nodeIds) t.ok(cluster.pidOf(id), `${id} runs`);
  });
}
