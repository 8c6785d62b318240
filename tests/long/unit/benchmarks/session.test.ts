/**
 * Goal: systems are measured in the right order and with the best client setting. Method: only the decision logic,
 * without processes.
 */

import { readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test from '#ava';
import { catalogue, findBestSetting, groupByShardCount } from '../../../harness/benchmarks/index.js';
import type { BenchmarkPeer } from '../../../harness/benchmarks/peer.js';
import { ResultCollector } from '../../../harness/benchmarks/results.js';
import { BenchmarkSession } from '../../../harness/benchmarks/session.js';
import { inDirectory } from '../../../support/temporary-directory.js';

type Trial = Parameters<typeof findBestSetting>[3];

/** A fake system whose throughput and client load depend on the route and the number of processes. */
function system(perSecond: Readonly<Record<string, number>>, busy: number): { trial: Trial; tried: string[] } {
  const tried: string[] = [];
  const trial: Trial = async (settings) => {
    const names = settings.map(({ route, processes }) => `${route} ${processes}`);
    tried.push(names.join(' beside '));
    return settings.map((setting, index) => ({
      setting,
      perSecond: perSecond[names[index] ?? ''] ?? 0,
      clientBusy: busy,
    }));
  };
  return { trial, tried };
}

test('the faster route is chosen', async (t) => {
  const { trial, tried } = system({ 'spread 1': 10, 'leader 1': 12 }, 0.5);
  t.deepEqual(await findBestSetting(['spread', 'leader'], 256, 2, trial), { route: 'leader', processes: 1 });
  t.deepEqual(tried, ['spread 1 beside leader 1']);
});

test('a saturated client gets another process if that raises throughput', async (t) => {
  const worth = system({ 'spread 1': 10, 'spread 2': 14, 'spread 3': 14.1 }, 0.95);
  t.deepEqual(await findBestSetting(['spread'], 256, 4, worth.trial), { route: 'spread', processes: 2 });
  t.deepEqual(worth.tried, ['spread 1', 'spread 1 beside spread 2', 'spread 2 beside spread 3']);
  const useless = system({ 'spread 1': 10, 'spread 2': 9 }, 0.95);
  t.deepEqual(await findBestSetting(['spread'], 256, 2, useless.trial), { route: 'spread', processes: 1 });
});

test('the client processes never exceed the operations in flight or the limit', async (t) => {
  const alone = system({ 'spread 1': 10, 'spread 2': 20 }, 0.95);
  t.deepEqual(await findBestSetting(['spread'], 1, 2, alone.trial), { route: 'spread', processes: 1 });
  t.deepEqual(await findBestSetting(['spread'], 256, 1, alone.trial), { route: 'spread', processes: 1 });
});

test('workloads with the same shard count share a cluster', (t) => {
  const stages = groupByShardCount(catalogue(), 16);
  t.deepEqual(
    stages.map(({ shards }) => shards),
    [16, 1, 64, 256, 512],
  );
  t.is(
    stages.reduce((sum, { workloads }) => sum + workloads.length, 0),
    catalogue().length,
  );
  for (const { shards, workloads } of stages.slice(1)) t.true(workloads.every((one) => one.shards === shards));
});

test('a system that fails to start is retried once, in an empty directory', (t) =>
  inDirectory('session', async (directory) => {
    const actions: string[] = [];
    const peer: BenchmarkPeer = {
      name: 'jetstream',
      title: 'Other',
      deployment: '',
      client: '',
      unavailableReason: () => undefined,
      version: () => '1',
      unsupportedReason: () => undefined,
      caveatFor: () => undefined,
      servers: () => [],
      async start({ directory: own }) {
        actions.push(`start with ${readdirSync(own).length} files`);
        writeFileSync(join(own, 'left behind'), '');
        throw new Error(`failure ${actions.length}`);
      },
      async stop() {
        actions.push('stop');
      },
    };
    const times = { seconds: 1, maxSliceSeconds: 1, warmupSeconds: 0, settleSeconds: 0, trialSeconds: 0 };
    const workloads = catalogue().filter(({ name }) => name === 'put@1');
    const said: string[] = [];
    const options = {
      ...times,
      peers: [peer],
      workloads,
      repeats: 1,
      maxProcesses: 1,
      shards: 1,
      directory,
      keep: false,
    };
    await new BenchmarkSession(
      { ...options, workloadsByPeer: new Map(), log: (text) => said.push(text) },
      new ResultCollector(),
    ).run();
    t.deepEqual(actions, ['start with 0 files', 'stop', 'start with 0 files', 'stop']);
    t.deepEqual(said, ['Other: starting (1 of 1)', 'Other: failure 1; starting once more', 'Other: failure 3']);
  }));
