/** Goal: `kvd --replace-cluster` takes every id that it is given, or refuses one by name. Method: parsed command lines. */
import test from '#ava';
import { parseDaemonFlags } from '../../../../src/kvd/daemon/flags.js';

const parse = (...lists: string[]) =>
  parseDaemonFlags(['--node=n1', ...lists.map((list) => `--replace-cluster=${list}`)], {});
const [idA, idB] = ['a'.repeat(16), 'b'.repeat(16)];

test('lists and repeated flags add up', (t) => {
  t.like(parse(`${idA},none`, idB), { replaces: [idA, 'none', idB] });
});

test('a name or a shortened id is refused', (t) => {
  for (const wrong of ['main', idA.slice(8), ''])
    t.throws(() => parse(`${idB},${wrong}`), {
      code: 'CONFIG',
      message: new RegExp(`^invalid --replace-cluster "${wrong}"`),
    });
});
