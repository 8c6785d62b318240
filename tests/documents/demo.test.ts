/**
 * Goal: `kvctl demo` demonstrates the store's guarantees on its own cluster, and leaves nothing behind unless
 * requested. Method: the real command with few records, in a temporary directory that is inspected afterwards.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import t from '#tap';
import { isRunning, readState } from '../../src/tools/local-cluster/index.js';
import { kvctlPath, type RunResult, runProgram } from '../support/cluster.js';
import { inDirectory } from '../support/temporary-directory.js';

type Ground = { readonly cwd: string; readonly temporary: string; readonly env: Record<string, string> };

const onGround = (work: (ground: Ground) => Promise<void>): Promise<void> =>
  inDirectory('demo', async (directory) => {
    const [cwd, temporary] = ['here', 'temporary'].map((name) => join(directory, name)) as [string, string];
    for (const path of [cwd, temporary]) mkdirSync(path);
    await work({ cwd, temporary, env: { TMPDIR: temporary, NATS_URL: '' } });
  });

const kvctl = ({ cwd, env }: Ground, ...args: string[]): Promise<RunResult> =>
  runProgram(kvctlPath, args, { cwd, env });

const demoDirectory = (temporary: string): string | undefined =>
  readdirSync(temporary).find((name) => name.startsWith('ringraft-demo-'));

t.test('the demo checks every record and is gone afterwards', (t) =>
  onGround(async (ground) => {
    const { code, stdout, stderr } = await kvctl(ground, 'demo', '--records', '2000');
    t.equal(code, 0, stderr);
    t.match(stdout.toString(), /2,000 of 2,000 records correct/);
    t.match(stdout.toString(), /leaders=spread, n1, n2, n3 lead\n.*\n.*leaders=auto: n\d leads every shard/);
    t.match(stdout.toString(), /acknowledged writes lost +0\n/);
    t.equal(demoDirectory(ground.temporary), undefined);
    t.same(readdirSync(ground.cwd), []);
  }),
);

t.test('a kept cluster keeps running, and the demo says how to use it', (t) =>
  onGround(async (ground) => {
    const { code, stdout, stderr } = await kvctl(ground, 'demo', '--records', '500', '--keep');
    t.equal(code, 0, stderr);
    const state = join(ground.temporary, demoDirectory(ground.temporary) ?? 'nothing');
    t.match(stdout.toString(), `kvctl --state-dir ${state} down`);
    t.match((await kvctl(ground, '--state-dir', state, 'count', '-b', 'orders')).stdout.toString(), /^500\b/);
    t.equal((await kvctl(ground, '--state-dir', state, 'down')).code, 0);
  }),
);

t.test('a demo that is terminated stops its cluster', (t) =>
  onGround(async ({ cwd, env, temporary }) => {
    const child = spawn(process.execPath, [kvctlPath, 'demo'], { cwd, env: { ...process.env, ...env } });
    const ended = once(child, 'exit');
    let said = '';
    for await (const part of child.stdout) {
      said += part;
      if (said.includes('2. Load')) break;
    }
    const state = readState(join(temporary, demoDirectory(temporary) ?? 'nothing'));
    t.equal(state?.nodes.length, 3);
    child.kill('SIGTERM');
    t.same(await ended, [null, 'SIGTERM']);
    t.notOk([...(state?.nodes ?? []), ...(state?.brokers ?? [])].some(isRunning), 'nothing runs on');
    t.equal(demoDirectory(temporary), undefined);
  }),
);
