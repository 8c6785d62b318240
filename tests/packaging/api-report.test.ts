/**
 * Goal: every change of the public TypeScript API shows in a diff.
 * Method: the build writes a report of each entry point of the package, which must equal the committed one.
 */
import { readFileSync } from 'node:fs';
import { basename } from 'node:path';
import test from '#ava';

type Manifest = { readonly exports: Readonly<Record<string, { readonly types?: { readonly default: string } }>> };

const read = (path: string): string => readFileSync(path, 'utf8');
const manifest: Manifest = JSON.parse(read('package.json'));
const advice = 'the public API has changed: if that is intended, run `npm run generate` and commit the result';

for (const types of new Set(Object.values(manifest.exports).flatMap(({ types }) => types?.default ?? []))) {
  const name = `${basename(types, '.d.ts')}.api.md`;
  test(`tests/fixtures/api-report/${name} is up to date`, (t) => {
    t.true(read(`dist/api/${name}`) === read(`tests/fixtures/api-report/${name}`), advice);
  });
}
