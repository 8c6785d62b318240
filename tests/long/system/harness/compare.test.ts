/**
 * Goal: the comparison benchmark gets real responses from every installed system, and cleans up.
 * Method: the program itself, for half a second per workload. The test checks only that the results are numbers.
 */

import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t from '#tap';
import type { BenchmarkComparison } from '../../../harness/benchmarks/index.js';
import { runProgram } from '../../../support/cluster.js';
import { processesWith } from '../../../support/real-cluster/process-stats.js';

const programPath = join(import.meta.dirname, '..', '..', '..', 'harness', 'benchmarks', 'main.js');
const options = [
  '--repeats',
  '1',
  '--seconds',
  '500ms',
  '--warmup',
  '100ms',
  '--settle',
  '300ms',
  '--records',
  '400',
  '--client-processes',
  '1',
];

t.test('every installed system responds, and nothing is left behind', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'ringraft-compare-test-'));
  t.teardown(() => rmSync(directory, { recursive: true, force: true }));
  const args = ['--only', 'put@1,get@16', '--directory', directory, '-o', 'json', ...options];
  const { code, stdout, stderr } = await runProgram(programPath, args);
  for (const line of stderr.trim().split('\n')) t.comment(line);
  t.equal(code, 0);
  const { meta, workloads } = JSON.parse(stdout.toString()) as BenchmarkComparison;
  t.same(
    workloads.map(({ workload }) => workload),
    ['put@1', 'get@16'],
  );
  const systems = meta.systems.map(({ name }) => name);
  t.ok(systems.includes('ringraft'));
  t.equal(systems.length + meta.skipped.length, 7, `left out: ${meta.skipped.join('; ') || 'none'}`);
  for (const { workload, results, ratios } of workloads) {
    for (const name of systems) {
      const result = results[name];
      t.ok(result !== undefined && result.perSecond > 0, `${name} ${workload}`);
      t.ok(result !== undefined && result.p50Ms > 0 && result.p50Ms <= result.p99Ms, `${name} ${workload} latency`);
      t.ok(result !== undefined && result.serverCores > 0 && result.residentMb > 10, `${name} ${workload} servers`);
      t.equal(result?.errors, 0, `${name} ${workload} errors`);
      t.equal(result?.missed, 0, `${name} ${workload} reads that found nothing`);
      t.equal(result?.repeats[0]?.slices?.perSecond.length, meta.slices, `${name} ${workload} slices`);
      if (name !== 'ringraft') t.ok((ratios[name]?.throughput ?? 0) > 0, `${name} ${workload} ratio`);
    }
  }
  t.same(readdirSync(directory), []);
  t.same(processesWith(directory), []);
});

for (const client of [[], ['--nats-js']]) {
  t.test(`an ordered bucket is measured through the same client as JetStream ${client}`, async (t) => {
    const chosen = ['--only', 'put@1,get@16,watch@1', '--peers', 'ordered,jetstream'];
    const { code, stdout, stderr } = await runProgram(programPath, [...chosen, ...client, '-o', 'json', ...options]);
    for (const line of stderr.trim().split('\n')) t.comment(line);
    t.equal(code, 0);
    const { meta, workloads } = JSON.parse(stdout.toString()) as BenchmarkComparison;
    const [, ordered, jetStream] = meta.systems;
    t.equal(ordered?.client, jetStream?.client);
    t.equal(ordered?.client.includes('unchanged'), client.length > 0);
    t.equal(workloads.length, 3);
    for (const { workload, results } of workloads) {
      for (const name of ['ordered', 'jetstream'] as const) {
        t.ok((results[name]?.perSecond ?? 0) > 0, `${name} ${workload}`);
        t.same([results[name]?.errors, results[name]?.missed], [0, 0], `${name} ${workload} errors`);
      }
    }
  });
}

t.test('invalid arguments are refused before anything starts', async (t) => {
  const { code, stderr } = await runProgram(programPath, ['--only', 'nothing@1']);
  t.equal(code, 2);
  t.match(stderr, /there is no workload nothing@1/);
});

t.test('--help lists the options with their defaults', async (t) => {
  const { code, stdout } = await runProgram(programPath, ['--help']);
  t.equal(code, 0);
  t.match(stdout.toString(), /\n {2}--repeats N +each with new clusters.* \(3\)\n/);
});
