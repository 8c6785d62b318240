/** Goal: `npm run sim` takes the old flags as presets of the whole store, and refuses a flag that cannot take effect. */
import test from '#ava';
import { parseOptions } from './options.js';
import { FeatureEffects, features, PairTable } from './store/features.js';

test('flags of single features are presets of --store', (t) => {
  const { mode } = parseOptions(['--store', '--splits', '--watched', '--on', 'ttl', '--off', 'mirror']);
  t.deepEqual(mode.preset, { on: ['ttl', 'split', 'watch'], off: ['mirror'] });
  t.is(parseOptions(['--splits']).mode.preset, undefined);
});

test('a flag that cannot take effect is an error', (t) => {
  const refused = {
    '--cluster --watched': '--watched needs --store to run on whole nodes',
    '--indexed --transactions': '--indexed needs --store to run with --transactions',
    '--splits --residents': '--residents is not for whole nodes',
    '--shared-since 2': '--shared-since needs --leaderless',
    '--on ttl': '--on needs --store',
    '--with join': 'the fault join needs --cluster',
    '--store --faults route-slow': 'the fault route-slow needs --store --on servers',
    '--most 5': '--most needs --mutants',
    '--record': '--record needs --mutants',
    '--mutants --faults kill': '--faults does not go with --mutants',
    '--mutants --only any-term-confirms': '--only: no mutant with a seed is called any-term-confirms',
    '--store --dense': '--dense cannot be combined with --store',
    '--seed 1 --seeds 5': '--seeds does not go with --seed',
    '--store --on tll': '--on: no feature is called tll',
    '--store --on promotion --off mirror': 'promotion is switched on and off',
  };
  for (const [line, message] of Object.entries(refused)) t.throws(() => parseOptions(line.split(' ')), { message });
});

test('features of buckets meet only in the same bucket or its copy', (t) => {
  const effects = new FeatureEffects();
  effects.record('ttl', 'a');
  effects.record('lock', 'a-copy');
  effects.record('watch', 'b');
  effects.recordClusterWide('split');
  t.deepEqual(effects.pairs, ['lock + split', 'lock + ttl', 'split + ttl', 'split + watch']);
  const table = new PairTable();
  table.add(effects.pairs);
  t.is(table.uncoveredPairs.length, (features.length * (features.length - 1)) / 2 - 5);
  t.true(table.uncoveredPairs.includes('ttl + watch'));
  t.false(table.uncoveredPairs.includes('eviction + ordered'), 'no bucket can have both');
});
