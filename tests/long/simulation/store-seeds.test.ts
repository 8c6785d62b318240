/**
 * Goal: the whole store passes a sample of seeds in which every pair of features interacts, and its checkers find known
 * bugs.
 * Method: `samples.ts`. Each mutant is enabled in its own process, with the features that expose it soonest.
 */
import test from '#ava';
import type { SeedResult } from '../../simulation/mode.js';
import { runPool } from '../../simulation/pool.js';
import { seedTimeoutMs, simulationSample } from '../../simulation/samples.js';
import { type Feature, PairTable } from '../../simulation/store/features.js';
import type { storeMutants } from '../../simulation/store/mutants.js';
import { maxSeeds } from './mutant-search.js';

function holesIn(results: readonly SeedResult[]): readonly string[] {
  const table = new PairTable();
  for (const { pairs = [] } of results) table.add(pairs);
  return table.holes;
}

test.serial(
  'all features hold together',
  simulationSample(['--store'], {
    seeds: 100,
    // Few runs have thousands of keys.
    coverage: { 'every pair of the usual features': (all) => holesIn(all).every((pair) => pair.includes('bulk')) },
  }),
);

const bugs: Readonly<Record<keyof typeof storeMutants, readonly [on: readonly Feature[], checks: readonly string[]]>> =
  {
    'ttl-ends-leased-key': [
      ['ttl', 'lock'],
      ['lease', 'lock'],
    ],
    'restore-drops-leases': [
      ['lease', 'restore-as'],
      ['tables', 'lease', 'replicas'],
    ],
    'restore-gives-held-lock': [['lock', 'restore-replace'], ['lock']],
    'mirror-keeps-leased-keys': [['lease', 'promotion'], ['lease']],
    'mirror-follows-diverged-source': [['mirror', 'new-cluster'], ['mirror']],
    'token-of-another-history': [
      ['watch', 'new-cluster', 'rollback'],
      ['watch', 'mirror'],
    ],
    'map-of-another-history': [['new-cluster'], ['write', 'read', 'scan', 'replicas']],
    'revision-reused-after-recovery': [['recovery'], ['revision']],
    'old-majority-serves': [['recovery'], ['generation']],
    'older-survivor-chosen': [['recovery'], ['state-machine safety', 'leader completeness']],
    'snapshot-ignores-decisions': [['snapshot'], ['snapshot']],
    'snapshot-without-pause': [['snapshot'], ['snapshot']],
    'snapshot-reads-later-values': [['snapshot'], ['snapshot']],
    'holder-ignores-its-key': [['lock'], ['lock']],
    'history-fills-quota': [['history', 'quota'], ['liveness']],
    'kept-ttl-restarts': [['ttl'], ['write']],
    'filter-is-prefix': [
      ['filter', 'watch'],
      ['scan', 'watch'],
    ],
    'expected-sequence-ignored': [['jetstream'], ['write']],
    'consumer-resumes-late': [['jetstream', 'ordered', 'history'], ['consumer']],
    'consumer-omits-removals': [['jetstream', 'ttl'], ['consumer']],
    'batch-results-in-call-order': [['batching'], ['write', 'read']],
    'silent-batch-sent-again': [['batching'], ['write']],
    'scope-not-stored': [['cross-bucket'], ['login']],
    'half-without-clock': [['leaderless', 'split'], ['leaderless']],
    'old-scan-misses-halves': [['leaderless', 'split'], ['leaderless']],
    'drop-takes-revision': [
      ['ordered', 'ttl'],
      ['sequence', 'revision index'],
    ],
    'head-lost-in-split': [
      ['ordered', 'split'],
      ['sequence', 'revision index', 'revision read'],
    ],
    'sequence-does-not-leap': [
      ['ordered', 'recovery'],
      ['revision', 'restore'],
    ],
    'marker-dropped-early': [['ordered', 'ttl'], ['marker']],
    'revision-index-keeps-entry': [['ordered'], ['revision index']],
    'changes-coalesced': [['ordered', 'watch', 'history'], ['order']],
    'resume-skips-revision': [['ordered', 'watch'], ['order']],
    'older-version-unreadable': [['ordered', 'history'], ['revision read']],
    'lock-entry-above-ticket': [['ordered', 'lock'], ['lock']],
    'split-loses-mirror-progress': [['ordered', 'mirror', 'split'], ['mirror']],
    'copy-takes-own-time': [['ordered', 'mirror'], ['mirror']],
    'mirror-omits-history': [['ordered', 'mirror', 'history'], ['mirror']],
  };

for (const [mutant, [on, checks]] of Object.entries(bugs)) {
  test.serial(`the bug "${mutant}" is found`, async (t) => {
    t.timeout(seedTimeoutMs);
    let found: SeedResult | undefined;
    const onResult = (result: SeedResult): boolean => {
      t.timeout(seedTimeoutMs);
      if (checks.includes(result.failure?.check ?? '')) found = result;
      return found === undefined;
    };
    const search = { from: 1, seeds: maxSeeds, checkEvery: 0, jobs: 1, onResult };
    await runPool({ ...search, mode: { preset: { on } }, mutant: mutant as keyof typeof bugs });
    t.not(found, undefined, `escaped ${maxSeeds} seeds`);
    t.log(`seed ${found?.seed}: ${found?.failure?.message}`);
  });
}
