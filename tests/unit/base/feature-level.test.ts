/**
 * Goal: the feature gate agrees with docs/internals/data-format.md, stored formats never change, and no code bypasses the gate.
 * Method: the table is compared with the page and with a copy of the stored formats; the lint rule is run on samples.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import test from '#ava';
import {
  type Feature,
  featureLevels,
  levelFor,
  lowestServedLevel,
  newestFeatureLevel,
  supports,
} from '../../../src/base/index.js';
import { mapFormats } from '../../../src/protocol/wire/index.js';
import { formatFor } from '../../../src/storage/state-machine/formats/entry-rules.js';
import { releases } from '../../upgrade/releases.js';

type Checker = { check(files: readonly { readonly path: string; readonly text: string }[]): string[] };
const checker = (await import(
  pathToFileURL(join(process.cwd(), 'scripts', 'lint', 'check-layers.mjs')).href
)) as Checker;

const features = Object.keys(featureLevels) as Feature[];
const levels = Array.from({ length: newestFeatureLevel }, (_, at) => at + 1);
const broughtBy = (level: number): readonly string[] =>
  features.filter((feature) => supports(level, feature) && !supports(level - 1, feature));

/** The cells of the table under a heading of the page. */
function tableOf(heading: string): readonly (readonly string[])[] {
  const [, section = ''] = readFileSync('docs/internals/data-format.md', 'utf8').split(`\n## ${heading}\n`);
  const [, rows = ''] = /^\|-.*\n((?:\|.*\n)+)/m.exec(section) ?? [];
  const cellsOf = (row: string) => row.split('|').map((cell) => cell.replaceAll('`', '').trim());
  return rows
    .trimEnd()
    .split('\n')
    .map((row) => cellsOf(row).slice(1));
}

/** The formats of stored data. A release adds the rules of its level; no number is ever edited. */
const storedFormats = {
  2: ['levelInRecords', 'valueChecksums', 'durableOutcomes'],
  3: ['bucketIdRanges'],
  6: ['removalRecords'],
  11: ['incrementalBackups'],
  15: ['jsonLimits', 'exactQuotas', 'requestKinds', 'leaseRecords', 'checkedIndexes', 'valueHeads', 'objectHeads'],
  16: ['callOrder', 'branchDigests', 'versionTraits'],
  18: ['outcomePages', 'sessionEpochs', 'requestAnchors'],
} as const;

test('the rules of stored entries and maps keep the formats that they had at their release', (t) => {
  for (const [format, rules] of Object.entries(storedFormats))
    for (const rule of rules) t.is(formatFor(rule), Number(format), rule);
  t.deepEqual(mapFormats, { lineage: 15, leaderlessSplits: 15, scopedSubjects: 16 });
});

test('the last release has the lowest served level, and all features since share the next one', (t) => {
  t.is(lowestServedLevel, releases.at(-1)?.level as number);
  t.is(newestFeatureLevel, lowestServedLevel + 1);
  t.deepEqual(broughtBy(newestFeatureLevel), features);
});

test('a feature is supported from its level on', (t) => {
  for (const feature of features) {
    const supporting = levels.filter((level) => supports(level, feature));
    t.deepEqual(supporting, levels.slice(levelFor(feature) - 1), feature);
  }
});

test('docs/internals/data-format.md lists every level, and the features of the newest', (t) => {
  t.deepEqual(
    tableOf('Feature levels').map(([level]) => Number(level)),
    levels,
  );
  const names = broughtBy(newestFeatureLevel).map((feature) => `\`${feature}\``);
  const sentence = `The features of level ${newestFeatureLevel} are ${names.join(', ')}.`;
  t.true(readFileSync('docs/internals/data-format.md', 'utf8').includes(sentence), sentence);
});

test('docs/internals/data-format.md lists the releases that the upgrade tests run, and then this version', (t) => {
  const { version: packageVersion } = JSON.parse(readFileSync('package.json', 'utf8')) as { version: string };
  t.deepEqual(
    tableOf('Releases').map((cells) => cells.slice(0, 3)),
    [
      ...releases.map(({ version, commit, level }) => [version, commit.slice(0, 7), String(level)]),
      [packageVersion.split('.', 2).join('.'), 'this version', String(newestFeatureLevel)],
    ],
  );
});

/** The samples have `~` for a space, so that this file does not break the rule itself. */
const breaches = (path: string, sample: string): string =>
  checker.check([{ path, text: sample.replaceAll('~', ' ') }]).join('\n');

test('the lint rules refuse a comparison with a hard-coded level', (t) => {
  for (const sample of [
    'levelOf(map)~>=~13',
    'shard.featureLevel~<~2',
    '(map.level ?? 1)~>~4',
    'directoryLevel.current~===~14',
    '7~<=~maps.featureLevel',
    "level~<~levelFor('leases')",
    "levelFor('leases') - 1~>=~found",
    'found~>=~featureLevels.splits',
    'found~!==~firstFeatureLevel',
  ]) {
    for (const path of ['src/base/a.ts', 'tests/unit/a.test.ts']) {
      t.regex(breaches(path, sample), /compares a feature level with a fixed one/, sample);
    }
  }
  for (const sample of ['const growthLevel = 13;', 'const levelOfRanges = 3;', "const needed = levelFor('leases');"]) {
    t.regex(breaches('src/base/a.ts', sample), /keeps a feature level in a constant/, sample);
  }
  for (const sample of [
    "supports(level, 'leases')",
    'level > highestLevel',
    'level <= newestFeatureLevel',
    'level !== 0',
  ]) {
    t.is(breaches('src/base/a.ts', sample), '', sample);
  }
});
