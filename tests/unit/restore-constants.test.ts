/** Goal: the rewriting of kvd's bundle changes declarations, and never what the program does. */
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import test from '#ava';
import { packageRoot } from '../../src/base/index.js';

const script = await import(pathToFileURL(join(packageRoot(), 'scripts', 'build', 'restore-constants.mjs')).href);
const restore = (...lines: string[]): Promise<string> =>
  script.restoreConstants(lines.join('\n'), { minifyWhitespace: true });

test('a variable becomes a constant unless it is assigned', async (t) => {
  t.is(
    await restore(
      'var limit = 1;',
      'var count = 0;',
      'function add() {',
      '  var step = limit;',
      '  count += step;',
      '}',
    ),
    'const limit=1;var count=0;function add(){var step=limit;count+=step}\n',
  );
});

test('a declaration in a template literal fails the build', async (t) => {
  await t.throwsAsync(restore('var page = `', 'var title = 1;', '`;'), { message: /template literal/ });
});
