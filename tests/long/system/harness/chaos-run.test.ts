/**
 * Goal: every native chaos workload passes its checker on a real cluster in which one node is killed and restarted.
 * Method: SIGKILL in the middle. Each phase lasts until there are enough responses for a meaningful verdict.
 */
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t from '#tap';
import { seededRandom, systemClock } from '../../../../src/base/index.js';
import { connectForChanges } from '../../../../src/client/connection/index.js';
import { workloadNames as allWorkloadNames } from '../../../../src/tools/checker/index.js';
import {
  type ChaosResult,
  ChaosRun,
  ContenderThread,
  formatSummary,
  hangGuardLimits,
  type StartContender,
  summaryJsonLine,
} from '../../../harness/chaos/index.js';
import { TestCluster } from '../../../support/cluster.js';
import { testSeed as seed } from '../../../support/seed.js';
import { until } from '../../../support/until.js';

/** This cluster serves no JetStream clients. `npm run chaos` has one that does. */
const workloadNames = allWorkloadNames.filter((name) => name !== 'jetstream');

const minAnswersOf = (workload: string): number => (workload === 'lock' ? 5 : 50);

t.test('a chaos run with a killed node finds no violation, and checks every workload', async (t) => {
  t.comment(`seed ${seed}`);
  const cluster = await TestCluster.start({ shards: 6 });
  t.teardown(() => cluster.stop());
  const directory = mkdtempSync(join(tmpdir(), 'ringraft-chaos-'));
  t.teardown(() => rmSync(directory, { recursive: true, force: true }));
  const hosts = cluster.nodeIds;
  const random = seededRandom(seed);
  const connect = () => cluster.client();
  const servers = [cluster.nats.url];
  const watched = {
    name: 'other',
    connect: () =>
      connectForChanges({ config: undefined, servers, cluster: 'test', timeoutMs: hangGuardLimits.clientMs }),
  };
  const address = { servers, cluster: 'test', bucket: 'default', timeoutMs: hangGuardLimits.lockClientMs };
  const startContender: StartContender = (_host, work, ports) => ContenderThread.start(address, work, ports);
  const minOk = () => 200;
  const options = { clock: systemClock, random, seed, directory, hosts, connect, watched, startContender, minOk };
  const run = new ChaosRun({ ...options, speed: 'report', timeoutMs: hangGuardLimits.attemptMs });
  const untilAllAreAnswered = async (): Promise<void> => {
    const wanted = workloadNames.map((name) => [name, run.responseCountOf(name) + minAnswersOf(name) / 2] as const);
    for (const [name, count] of wanted) {
      // Each wait is for one more response, because a slow machine may take any time for all of them.
      for (let seen = run.responseCountOf(name); seen <= count; seen = run.responseCountOf(name)) {
        await until(`${name} is answered`, () => run.responseCountOf(name) > seen);
      }
    }
  };
  const history = (): string => readFileSync(join(directory, 'history.ndjson'), 'utf8');
  await run.start();
  let result: ChaosResult;
  try {
    await untilAllAreAnswered();
    const fault = run.onFaultStart({
      kind: 'kill',
      description: 'SIGKILL of n2',
      sides: { n1: 'majority', n3: 'majority' },
    });
    await cluster.signal('n2', 'SIGKILL');
    t.equal(await run.waitUntilServed(), undefined, 'the other two nodes serve every shard');
    await until('enough is answered during the fault', () => fault.okOperations() >= minOk());
    cluster.startNode('n2');
    fault.end();
    await untilAllAreAnswered();
    await until('watchers have heard enough', () => {
      const received = history();
      return received.includes('"isFresh":true') && received.split(/"what":"(?:put|del|expire)"/).length > 51;
    });
  } finally {
    // The workloads would keep the process alive.
    await run.stop();
    result = await run.finish();
  }
  for (const line of formatSummary(result).split('\n')) t.comment(line);
  t.comment(summaryJsonLine(result));
  t.equal(result.violations, 0);
  t.same(result.vacuous, []);
  t.same(result.unanswered, []);
  t.ok(result.passed);
  t.same(result.faults, { kill: 1 });
  for (const { workload, ok, keysJudged, undecided } of result.workloads) {
    const min = minAnswersOf(workload);
    t.ok(ok > min && keysJudged > 0 && undecided === 0, `${workload}: ${ok} answered, ${keysJudged} keys judged`);
  }
  t.equal(result.workloads.length, workloadNames.length);
  t.ok((result.watches?.events ?? 0) > 50 && (result.watches?.fresh ?? 0) > 0, 'watchers heard, and were told all');
  const recorded = history().trim().split('\n');
  const lines = recorded.filter((line) => !/"op":"(hear|hold|guard)"/.test(line));
  const { ok, failed, unknown } = result.operations;
  t.equal(lines.length, ok + failed + unknown + 2, 'a line for the run, each operation and the fault');
});
