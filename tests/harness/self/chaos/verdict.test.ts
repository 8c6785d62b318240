/**
 * Goal: a failed run gives the reason in its last line, and with `--speed report` a slow store passes but a hanging one
 * does not. Method: fixed results, whole runs on an in-memory store with a virtual clock, and the real program for
 * exceptions.
 */
import { spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import test from '#ava';
import { pause, RingraftError, seededRandom } from '../../../../src/base/index.js';
import type { WorkloadReport } from '../../../../src/tools/checker/index.js';
import { changesOf } from '../../../support/chaos/chaos-changes.js';
import { type ChaosFixtureOptions, runChaos } from '../../../support/chaos/chaos-fixture.js';
import type { ChaosStore } from '../../../support/chaos/chaos-store.js';
import { testSeed as seed } from '../../../support/seed.js';
import { inDirectory } from '../../../support/temporary-directory.js';
import {
  availabilityOf,
  type ChaosOptions,
  type ChaosResultInput,
  failureLineOf,
  formatSummary,
  LockContender,
  resultOf,
  type SpeedMode,
} from '../../chaos/index.js';
import type { LeaderlessRunResult } from '../../chaos/leaderless/index.js';

const set = (fields: Partial<WorkloadReport>): WorkloadReport => ({
  workload: 'set',
  ok: 10,
  failed: 0,
  unknown: 0,
  undecided: 0,
  unanswered: [],
  keysJudged: 5,
  operationsJudged: 10,
  keysReadAgain: 5,
  ...fields,
});
const leaderless = (fields: Partial<LeaderlessRunResult>): LeaderlessRunResult => ({
  workloads: [],
  answered: { asked: 1000, answered: 1000 },
  incrementsAnswered: { asked: 0, answered: 0 },
  isAnsweredEnough: true,
  equalAfterMs: 5,
  violations: 0,
  found: [],
  ...fields,
});
const late = leaderless({ answered: { asked: 1000, answered: 992 }, isAnsweredEnough: false });
const kill = { kind: 'kill', description: 'SIGKILL of n1', sides: {}, fromMs: 0, toMs: 10 };
const violation = { workload: 'set', key: 'k', description: 'The element k\nis not there.', operations: [] } as const;
const resultWith = (fields: Partial<ChaosResultInput>) =>
  resultOf({
    seed: 7,
    durationMs: 1000,
    operations: { ok: 10, failed: 0, unknown: 0 },
    violationCount: 0,
    found: [],
    windows: [],
    workloads: [set({})],
    minOk: () => 20,
    speed: 'enforce',
    waitedMs: {},
    ...fields,
  });

const failures: readonly (readonly [Partial<ChaosResultInput>, string])[] = [
  [{ violationCount: 1, found: [{ violation, page: '/x.html' }] }, 'VIOLATION set: The element k is not there.'],
  [
    { leaderless: leaderless({ violations: 1, found: [{ workload: 'tags', what: 'copies of k differ' }] }) },
    'VIOLATION tags: copies of k differ',
  ],
  [{ windows: availabilityOf([kill], [], [1], ['n2']) }, 'VACUOUS kill (SIGKILL of n1): 0 answers, at least 20 wanted'],
  [{ workloads: [set({ ok: 0 })] }, 'IDLE set: nothing was judged'],
  [{ workloads: [set({ undecided: 2 })] }, 'UNDECIDED set: the checker gave up on 2 of its keys'],
  [{ workloads: [set({ unanswered: ['set: read of k'] })] }, 'UNANSWERED set: read of k'],
];

for (const [fields, reason] of failures) {
  test(`the last line says ${reason}`, (t) => {
    for (const speed of ['enforce', 'report'] as const) {
      const result = resultWith({ ...fields, speed });
      t.false(result.passed);
      t.is(failureLineOf(result, []), `Chaos FAILED: ${reason} (seed 7)`);
    }
  });
}

test('the last line names a violation before a problem, and a problem before the rest', (t) => {
  const problems = ['n2 has ended by itself; its log says why'];
  t.is(failureLineOf(resultWith({}), []), undefined);
  t.is(failureLineOf(resultWith({}), problems), `Chaos FAILED: PROBLEM ${problems[0]} (seed 7)`);
  t.regex(failureLineOf(resultWith({ leaderless: late }), problems) ?? '', /: PROBLEM n2 .* \(and 1 more; seed 7\)$/);
  const all = resultWith({ leaderless: late, violationCount: 60, found: [{ violation }] });
  t.regex(failureLineOf(all, problems) ?? '', /: VIOLATION set.* \(and 61 more; seed 7\)$/);
});

test('99.2 % of leaderless operations within 2 s fail a run only where speed is enforced', (t) => {
  const what = 'leaderless buckets: 99.20 % of 1000 reads and writes were answered within 2 s, the target is 99.9 %';
  t.is(failureLineOf(resultWith({ leaderless: late }), []), `Chaos FAILED: UNSERVED ${what} (seed 7)`);
  const reported = resultWith({ leaderless: late, speed: 'report' });
  t.true(reported.passed);
  t.is(failureLineOf(reported, []), undefined);
  t.true(formatSummary(reported).endsWith(`SLOW ${what}\n`));
});

test('a run that throws says so in its last line', async (t) => {
  await inDirectory('chaos', async (directory) => {
    const file = join(directory, 'file');
    writeFileSync(file, '');
    const main = fileURLToPath(new URL('../../chaos/main.js', import.meta.url));
    const args = [main, '--seed', '1', '--directory', join(file, 'run')];
    const { status, stderr } = spawnSync(process.execPath, args, { encoding: 'utf8' });
    t.is(status, 1);
    t.regex(stderr, /\nChaos FAILED: ENOTDIR[^\n]*\n$/);
  });
});

/** Delays every page on its way to the watcher. */
const slowWatchers =
  (delayMs: number) =>
  (store: ChaosStore): Partial<ChaosOptions> => ({
    workloads: ['watch'],
    watched: {
      name: 'watched',
      async connect(host) {
        const connection = changesOf(store, host);
        const openReader: typeof connection.openReader = (watched, since) => {
          const changes = connection.openReader(watched, since);
          const next = changes.next.bind(changes);
          changes.next = () => pause(store.clock, delayMs).then(next);
          return changes;
        };
        return { ...connection, openReader };
      },
    },
  });

/** One client, whose every lock acquisition takes the given time. */
const slowLocks =
  (delayMs: number) =>
  ({ clock }: ChaosStore): Partial<ChaosOptions> => ({
    workloads: ['lock'],
    hosts: ['n1'],
    async startContender(_host, work, { nowMs, report, accessResource }) {
      let fencing = 0;
      const contender = new LockContender({
        ...work,
        clock,
        nowMs,
        report,
        random: seededRandom(work.seed),
        async lock(_name, _ttlMs, waitMs) {
          await pause(clock, Math.min(delayMs, waitMs));
          if (waitMs < delayMs) throw new RingraftError('TIMEOUT', 'not yet');
          return { fencing: ++fencing, isHeld: true, signal: new AbortController().signal, release: async () => {} };
        },
        accessResource: async (lock, asked) => accessResource(lock, asked),
        freeze: (ms) => pause(clock, ms),
      });
      return { stop: () => contender.stop(), acquireFinal: (ms) => contender.acquireFinal(ms), close: async () => {} };
    },
  });

async function runWith(speed: SpeedMode, optionsFor: NonNullable<ChaosFixtureOptions['optionsFor']>) {
  const { result, remove } = await runChaos({ seed, durationMs: 4000, options: { speed }, optionsFor });
  remove();
  return result;
}

for (const [name, slow, reason, target] of [
  [
    'watchers',
    slowWatchers,
    /^Chaos FAILED: VIOLATION watch/,
    /SLOW .* until watchers equal a scan, the target is 10 s/,
  ],
  ['locks', slowLocks, /^Chaos FAILED: VIOLATION lock: .*did not get it within/, /SLOW .* a lock .*the target is 20 s/],
] as const) {
  test(`slow ${name} fail a run only where speed is enforced, and ${name} that hang fail every run`, async (t) => {
    t.log(`seed ${seed}`);
    t.regex(failureLineOf(await runWith('enforce', slow(25_000)), []) ?? '', reason);
    const reported = await runWith('report', slow(25_000));
    t.is(failureLineOf(reported, []), undefined);
    t.regex(formatSummary(reported), target);
    t.regex(failureLineOf(await runWith('report', slow(3_600_000)), []) ?? '', reason);
  });
}

test('a probe that completes two generations late is checked with its own generation', async (t) => {
  const { result, remove } = await runChaos({
    seed,
    durationMs: 35_000,
    options: { workloads: ['probe'], hosts: ['n1'] },
    optionsFor: (store) => ({
      async connect(host) {
        const client = store.client(host);
        const put = client.put.bind(client);
        client.put = async (...args) => {
          const isLate = store.changes.length < 20;
          const written = await put(...args);
          if (isLate) await pause(store.clock, 25_000);
          return written;
        };
        return client;
      },
    }),
  });
  t.teardown(remove);
  t.deepEqual(result.found, []);
  t.is(result.workloads[0]?.operationsJudged, result.operations.ok);
});
