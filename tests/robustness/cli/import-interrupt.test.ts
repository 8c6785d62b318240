/** Goal: an interrupted import says where to resume, even if its input is silent. Method: a real kvctl on a pipe. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { text } from 'node:stream/consumers';
import t from '#tap';
import { kvctlPath, readyCluster } from '../../support/cluster.js';
import { until } from '../../support/until.js';

t.test('Ctrl-C prints --from-line while the input stays open', async (t) => {
  const cluster = await readyCluster(t, { nodes: 1, shards: 1, inProcess: true });
  const client = await cluster.client();
  const child = spawn(process.execPath, [kvctlPath, ...cluster.targetArgs, 'import', '--format', 'ndjson']);
  t.teardown(() => void child.kill('SIGKILL'));
  const ended = Promise.all([once(child, 'exit'), text(child.stderr)]);
  const lines = Array.from({ length: 5000 }, (_, at) => `{"key":"k${at}","value":"${'v'.repeat(300)}"}\n`);
  await new Promise((resolve) => child.stdin.write(lines.join(''), resolve));
  await until('most keys are stored', async () => (await client.count('default', {})) >= 4000);
  child.kill('SIGINT');
  const [[code], stderr] = await ended;
  t.equal(code, 130);
  t.match(stderr, /--from-line \d+/);
});
