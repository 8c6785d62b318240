/** Goal: a command gets typed values for exactly the arguments that it declares, and each declared rule holds. */
import test from '#ava';
import {
  choice,
  flag,
  listOption,
  operand,
  operands,
  option,
  optionalFlag,
  readArguments,
} from '../../../../../src/tools/cli/frame/arguments.js';
import { countFrom } from '../../../../../src/tools/cli/options/parsers.js';
import { FakeClient, fakeServerEnv, kvctl } from '../../../../support/fakes/fake-client.js';

const declarations = {
  key: operand('The key'),
  more: operands('More keys'),
  maxRate: option('Rate', { parse: countFrom(1) }),
  zones: listOption('Zones'),
  format: choice('Format', ['csv', 'tsv']),
  dryRun: flag('Dry run'),
  header: optionalFlag('Header'),
};

test('values have the types of their declarations, and an undeclared name does not compile', (t) => {
  const parsed = {
    key: 'k',
    more: ['a,b'],
    'max-rate': '5',
    zones: 'a,b',
    format: 'csv',
    'dry-run': true,
    header: false,
  };
  const args = readArguments(declarations, parsed, ['zones']);
  const values: [string, readonly string[], number | undefined, readonly string[], 'csv' | 'tsv' | undefined] = [
    args.key,
    args.more,
    args.maxRate,
    args.zones,
    args.format,
  ];
  t.deepEqual(values, ['k', ['a,b'], 5, ['a', 'b'], 'csv']);
  t.deepEqual([args.dryRun, args.header], [true, false]);
  t.deepEqual([args.isOnCommandLine('zones'), args.isOnCommandLine('maxRate')], [true, false]);
  // @ts-expect-error: the name is misspelt.
  t.is(args.dryrun, undefined);
});

test('an absent list is empty, an absent flag is false, and anything else is undefined', (t) => {
  const { more, zones, dryRun, header, maxRate } = readArguments(declarations, { key: 'k' }, []);
  t.deepEqual([more, zones, dryRun, header, maxRate], [[], [], false, undefined, undefined]);
});

test('an invalid value fails only when the command reads it', (t) => {
  const args = readArguments(declarations, { key: 'k', 'max-rate': '0' }, []);
  t.is(args.key, 'k');
  t.throws(() => args.maxRate, { code: 'BAD_REQUEST', message: /--max-rate/ });
});

test('a short option has no variable', async (t) => {
  const client = new FakeClient();
  for (const key of ['a/1', 'b/1']) await client.put('default', key, '1');
  const { out } = await kvctl(['keys'], { client, env: { ...fakeServerEnv, KVCTL_P: 'a/', KVCTL_R: 'on' } });
  t.is(String(out), 'a/1\nb/1\n');
});

test('KVCTL_P does not make del delete by prefix', async (t) => {
  const client = new FakeClient();
  await client.put('default', 'a/1', 'v');
  t.is((await kvctl(['del', '--yes'], { client, env: { ...fakeServerEnv, KVCTL_P: 'a/' } })).code, 2);
  t.is(client.entries.size, 1);
});

test('the value of a switch counts also if other options precede the command', async (t) => {
  const client = new FakeClient();
  await client.put('default', 'a/1', 'v');
  const { code } = await kvctl(['--no-purge', 'del', '--prefix', 'a/', '--dry-run=yes', '--yes'], { client });
  t.deepEqual([code, client.entries.size], [0, 1]);
});
