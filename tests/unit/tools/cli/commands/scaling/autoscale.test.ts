/**
 * Goal: `kvctl autoscale` and `kvctl cluster advice` refuse impossible options, report their findings, and run commands
 * exactly as given.
 */
import test from '#ava';
import { systemClock } from '../../../../../../src/base/index.js';
import { runMachineCommand } from '../../../../../../src/tools/cli/commands/scaling/machine-command.js';
import type { Io } from '../../../../../../src/tools/terminal/index.js';
import { fakeManager, threeNodes } from '../../../../../support/builders/views.js';
import { FakeClient, kvctl } from '../../../../../support/fakes/fake-client.js';
import { aMap, n1, n2, n3 } from '../../../../node/cluster/fake-system.js';
import { seenWith } from '../../../autoscale/cluster-observation.js';

function busyClient(): FakeClient {
  const client = new FakeClient();
  client.onManage = fakeManager([seenWith(threeNodes(), 27_000).view], (request) => {
    if (request.op === 'map') return { map: aMap(16, [n1, n2, n3]) };
    throw new RangeError(`${request.op} was ordered`);
  });
  return client;
}

test('cluster advice shows the verdict, the reason, and the load of each node', async (t) => {
  const { out } = await kvctl(['cluster', 'advice'], { client: busyClient() });
  t.regex(
    out.toString(),
    /^add 2 nodes: the cluster has 3, and needs 5\n.*270 %.*\n.*grow-shards 32`\n\nNODE.*\nn1 +9,000 +90 %\n/,
  );
  const asJson = await kvctl(['cluster', 'advice', '--target-ops', '9000', '-o', 'json'], { client: busyClient() });
  t.like(JSON.parse(asJson.out.toString()), { nodes: 3, wantedNodes: 3, targets: { operationsPerSecond: 9000 } });
});

test('autoscale --dry-run names the step, sends no admin command and writes nothing', async (t) => {
  const client = busyClient();
  const { out, code } = await kvctl(['autoscale', '--min', '3', '--max', '9', '--zones', 'z1,z7', '--dry-run'], {
    client,
  });
  t.is(code, 0);
  t.regex(out.toString(), /^would add auto-42 in zone z7: 3 nodes up, and the load needs 5\n/);
  t.is(client.entries.size, 0);
});

test('autoscale refuses what cannot work', async (t) => {
  for (const [words, refusal] of [
    ['--min 3 --max 9', /--add and --remove/],
    ['--min 5 --max 4 --dry-run', /--max .* at least 5/],
    ['--min 2 --max 4 --dry-run', /--min must be at least 3/],
    ['--min 3 --max 4 --dry-run --bucket default', /Omit --bucket to use ringraft-autoscale/],
    ['--min 3 --max 4 --dry-run --prefix a;b', /--prefix/],
    ['--min 3 --max 4 --dry-run --zones a,$b', /--zones/],
    ['--min 3 --max 4 --dry-run --target-cpu 101', /at most 100/],
    ['--min 3 --max 4 --dry-run --target-ops 5', /at least 100/],
  ] as const) {
    const { code, err } = await kvctl(['autoscale', ...words.split(' ')], { client: busyClient() });
    t.is(code, 2, words);
    t.regex(err, refusal);
  }
});

test('two shell commands for --add or --remove are refused', async (t) => {
  for (const option of ['--add', '--remove']) {
    const argv = ['autoscale', '--min', '2', '--max', '4', '--add', 'true', '--remove', 'true', option, 'false'];
    const { err } = await kvctl(argv, { client: busyClient() });
    t.regex(err, new RegExp(`nothing was done: ${option} is given more than once`));
  }
});

test('a command receives names as variables, and its failure or timeout is reported', async (t) => {
  const context = { io: { env: process.env } as Io, clock: systemClock };
  const run = (text: string, timeoutMs = 600_000) =>
    runMachineCommand(context, {
      text,
      variables: { KV_NODE: 'a; exit 9' },
      timeoutMs,
      signal: new AbortController().signal,
    });
  t.is(await run(`test "$KV_NODE" = 'a; exit 9'`), undefined);
  t.is(await run('exit 3'), 'failed with exit code 3');
  t.is(await run('sleep 600', 20), 'timed out after 20ms');
});
