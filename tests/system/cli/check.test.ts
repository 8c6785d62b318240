/** Goal: `kvctl check` passes on a healthy cluster, and changes nothing but its own bucket, which it removes. */
import t from '#tap';
import { readyCluster } from '../../support/cluster.js';
import { kvctl } from '../../support/kvctl.js';

const cluster = await readyCluster(t, { inProcess: true, shards: 2 });

t.test('Ctrl-C ends the load, and the verdict follows', async (t) => {
  await cluster.output('put', 'greeting', 'hello');
  const contents = () =>
    Promise.all([['bucket', 'ls'], ['scan'], ['scan', '-b', 'other']].map((args) => cluster.output(...args)));
  const before = await contents();
  const interrupt = new AbortController();
  let okCount = 0;
  const args = [...cluster.targetArgs, 'check', '--duration', '10m', '-t', '60s', '-b', 'other'];
  const { code, stdout, stderr } = await kvctl(args, {
    signal: interrupt.signal,
    onErrorOutput(line) {
      okCount += Number(/(\d+) ok/.exec(line)?.[1] ?? 0);
      if (okCount >= 200) interrupt.abort();
    },
  });
  t.equal(code, 0, stdout + stderr);
  t.match(stderr, /--bucket has no effect/);
  t.match(stdout.toString(), /ok, \d+ failed, 0 unknown\.\nLongest time without a successful write: .*\nPassed: /);
  t.same(await contents(), before);
});
