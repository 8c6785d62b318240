/** Goal: `npm run lint` finds every statement that drops a promise, and no other. Method: the real compiler reads a small project. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import test from '#ava';
import { packageRoot } from '../../../src/base/index.js';
import { inDirectory } from '../../support/temporary-directory.js';

const { floatingPromises } = (await import(
  pathToFileURL(join(packageRoot(), 'scripts/lint/check-promises.mjs')).href
)) as {
  floatingPromises(configPath: string): string[];
};

const definitions = `
export const work = async () => 1;
export const maybe: { close(): void | Promise<void> } | undefined = undefined as never;
export const test = work;`;

const floating = [
  'work();',
  'maybe?.close();',
  'work().then(String);',
  'work().finally(String);',
  'work().catch(String).then(String);',
  'work().catch();',
  '[1].map(work);',
  'await [1].map(work);',
  'maybe && (work());',
  'maybe ? work() : 0;',
  'new Promise(String);',
  '(async () => {})();',
  'function inner<T extends Promise<void>>(promise: T) { promise; }',
];

const handled = [
  'await work();',
  'await Promise.all([1].map(work));',
  'void work();',
  'work().catch(String);',
  'work().then(String, String);',
  'work().catch(String).finally(String);',
  'let kept; kept = work(); kept ??= work();',
  '[1].map(String);',
  'test();',
];

test('a dropped promise is found in TypeScript and in JavaScript, and a handled one is not', (t) =>
  inDirectory('promises', async (directory) => {
    const header = "import { maybe, test, work } from './definitions.js';";
    const compilerOptions = { strict: true, allowJs: true, module: 'esnext', lib: ['es2018'], types: [] };
    const files = {
      'tsconfig.json': JSON.stringify({ compilerOptions }),
      'definitions.ts': definitions,
      'program.ts': [header, ...floating, ...handled].join('\n'),
      'script.mjs': `${header}\nwork();`,
    };
    for (const [name, text] of Object.entries(files)) writeFileSync(join(directory, name), text);
    t.deepEqual(floatingPromises(join(directory, 'tsconfig.json')), [
      ...floating.map((_, at) => `program.ts:${at + 2}`),
      'script.mjs:2',
    ]);
  }));
