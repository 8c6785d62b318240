/**
 * Goal: load rises and nodes join; it falls, and they are drained and stopped; no write fails or is lost meanwhile. Method: `kvctl autoscale`
 * on a real local cluster. Its target is in operations a second, and far below what the slowest machine does.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import t from '#tap';
import { shellQuote } from '../../../../src/base/text/index.js';
import { connect } from '../../../../src/client/sdk/index.js';
import { readState, serverUrlsOf, systemProcesses } from '../../../../src/tools/local-cluster/index.js';
import { kvctlPath, runProgram } from '../../../support/cluster.js';
import { inDirectory } from '../../../support/temporary-directory.js';

const keys = Array.from({ length: 1500 }, (_, at) => `key-${at}`);
const roundMs = 1000;
/** End well before the hang timeout, which would leave the cluster running. */
const endMs = performance.now() + 600_000;
const env = { NATS_URL: '' };

function startAutoscaler(cwd: string) {
  const kvctl = `${shellQuote(process.execPath)} ${shellQuote(kvctlPath)} --timeout 60s`;
  const args = [
    'autoscale',
    '--min',
    '3',
    '--max',
    '5',
    '--target-ops',
    '100',
    '--grow-after',
    '1s',
    '--shrink-after',
    '1s',
    '--add',
    `${kvctl} node add "$KV_NODE" --zone "$KV_ZONE"`,
    '--remove',
    `${kvctl} node stop "$KV_NODE"`,
  ];
  const child = spawn(process.execPath, [kvctlPath, ...args, '--timeout', '60s'], {
    cwd,
    env: { ...process.env, ...env },
  });
  const exited = once(child, 'exit');
  let said = '';
  for (const stream of [child.stdout, child.stderr]) {
    stream.on('data', (bytes) => {
      said += bytes;
    });
  }
  return {
    said: () => said,
    async untilSaid(words: RegExp): Promise<void> {
      while (!words.test(said) && child.exitCode === null && performance.now() < endMs) await sleep(20);
      if (!words.test(said)) throw new Error(`the autoscaler did not say ${words}:\n${said}`);
    },
    async stop(): Promise<unknown> {
      child.kill('SIGINT');
      const timer = setTimeout(() => child.kill('SIGKILL'), 60_000);
      return (await exited.finally(() => clearTimeout(timer)))[0];
    },
  };
}

t.test('nodes join when the load rises, and are drained and stopped when it falls', (t) =>
  inDirectory('autoscale', async (cwd) => {
    const nodes = ['n1', 'n2', 'n3'].map((id, at) => ({ id, zone: `z${at + 1}` }));
    const management = { maxMoves: 8 };
    writeFileSync(join(cwd, 'cluster.config.json'), JSON.stringify({ cluster: 'test', shards: 10, nodes, management }));
    const kvctl = async (...args: string[]): Promise<string> => {
      const { code, stdout, stderr } = await runProgram(kvctlPath, [...args, '--timeout', '60s'], { cwd, env });
      if (code !== 0) throw new Error(`kvctl ${args.join(' ')}: ${stderr}`);
      return stdout.toString();
    };
    const members = async (): Promise<readonly { id: string; replicas: number }[]> =>
      JSON.parse(await kvctl('node', 'ls', '-o', 'json')).nodes;
    const endings: (() => Promise<unknown>)[] = [() => kvctl('down')];
    try {
      await kvctl('up');
      const local = () => readState(join(cwd, '.ringraft')) as NonNullable<ReturnType<typeof readState>>;
      const store = await connect({ servers: [...serverUrlsOf(local())], timeout: '60s' });
      endings.unshift(() => store.close());
      const bucket = store.bucket('default');
      let [round, isLoaded] = [0, true];
      const load = (async () => {
        for (; isLoaded; round++)
          await Promise.all([sleep(roundMs), ...keys.map((key) => bucket.put(key, `${round}`))]);
      })().catch((error: unknown) => error);
      const endLoad = (): Promise<unknown> => {
        isLoaded = false;
        return load;
      };
      endings.unshift(endLoad);
      const advice = () => runProgram(kvctlPath, ['cluster', 'advice'], { cwd, env });
      while ((await advice()).code !== 0 && performance.now() < endMs) await sleep(20);

      const first = startAutoscaler(cwd);
      endings.unshift(first.stop);
      await first.untilSaid(/waiting for auto-\d+ to join/);
      t.equal(await first.stop(), 130, 'it is stopped in the midst of a step');
      const second = startAutoscaler(cwd);
      endings.unshift(second.stop);
      await second.untilSaid(/5 is the maximum/);
      const added = (await members()).filter(({ id }) => id.startsWith('auto-'));
      t.same(
        added.map(({ replicas }) => replicas > 0),
        [true, true],
      );
      const processes = local().nodes.filter(({ id }) => id.startsWith('auto-'));
      t.same(
        processes.map((node) => systemProcesses.isRunning(node)),
        [true, true],
      );
      t.comment(await kvctl('cluster', 'advice', '--target-ops', '100'));

      t.equal(await endLoad(), undefined, 'no write has failed');
      await second.untilSaid(/auto-\d+ is removed.*auto-\d+ is removed/s);
      t.comment(first.said() + second.said());
      t.same(
        (await members()).map(({ id }) => id),
        ['n1', 'n2', 'n3'],
      );
      t.same(
        processes.map((node) => systemProcesses.isRunning(node)),
        [false, false],
      );
      const values = await Promise.all(keys.map((key) => bucket.get(key)));
      t.same([...new Set(values.map((found) => found?.value.toString()))], [`${round - 1}`]);
    } finally {
      for (const end of endings) await end().catch((error) => t.error(error));
    }
  }),
);
