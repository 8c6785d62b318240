/**
 * Goal: no mutant is listed that no test applies.
 * Method: the tables of all `*mutants.ts` files and the broken builds of chaos runs are compared with the sources of the tests.
 */
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import test from '#ava';
import { packageRoot } from '../../../src/base/index.js';
import { brokenBuilds } from '../../harness/chaos/broken-builds.js';
import { mutantNames, seededMutantNames } from './mutants.js';

const directory = join(packageRoot(), 'tests');
const paths = readdirSync(directory, { recursive: true, encoding: 'utf8' });

const testCode = paths
  .filter((path) => path.endsWith('.test.ts'))
  .map((path) => readFileSync(join(directory, path), 'utf8').replace(/^\s*(\/\/|\/?\*).*/gm, ''))
  .join('\n');

type ListedMutant = { readonly name: string; readonly table: string; readonly apply?: unknown };

const listed: ListedMutant[] = [];
for (const path of paths.filter((candidate) => candidate.endsWith('mutants.ts'))) {
  const exports = await import(new URL(`../../${path.replace(/ts$/, 'js')}`, import.meta.url).href);
  for (const table of Object.keys(exports).filter((name) => name.endsWith('Mutants')))
    for (const [name, apply] of Object.entries(exports[table])) listed.push({ name, table, apply });
}

/** A test of the long tier runs every seeded mutant. Any other mutant needs a test that names it, or goes through its table. */
const isApplied = ({ name, table }: ListedMutant): boolean =>
  seededMutantNames.some((seeded) => seeded === name) ||
  new RegExp(`(findsMutant\\(|withMutant\\(|mutant:)\\s*'${name}'|Mutants\\['${name}'\\]\\(\\)`).test(testCode) ||
  new RegExp(`Object\\.(entries|keys)\\(${table}\\)`).test(testCode);

test('every mutant is applied by a test', (t) => {
  t.true(listed.length > 100);
  const all = [...listed, ...mutantNames.map((name) => ({ name, table: 'mutantTable' }))];
  t.deepEqual([...new Set(all.filter((mutant) => !isApplied(mutant)).map(({ name }) => name))], []);
});

test('every broken build of kvd is a mutant that a test applies', (t) => {
  const applied = [...seededMutantNames, ...listed.filter(isApplied).map(({ name }) => name)];
  t.deepEqual(
    Object.values(brokenBuilds).filter((name) => !applied.includes(name)),
    [],
  );
});

test('no mutant hides another of the same name', (t) => {
  const hidden = listed.filter(({ name, apply }) =>
    listed.some((other) => other.name === name && other.apply !== apply),
  );
  t.deepEqual(hidden, []);
});
