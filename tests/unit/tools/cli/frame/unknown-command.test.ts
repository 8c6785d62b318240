/**
 * Goal: an unknown command is reported as such, with a suggestion if one is close, and a value is never taken for a
 * command.
 */
import test from '#ava';
import { loadCommands } from '../../../../../src/tools/cli/catalogue.js';
import { foreignCommandEquivalents, refuseUnknownCommand } from '../../../../../src/tools/cli/frame/unknown-command.js';
import { FakeClient, kvctl } from '../../../../support/fakes/fake-client.js';

test('an unknown command is reported as such, and a close one is suggested', async (t) => {
  for (const [line, message] of [
    ['gte x', 'unknown command "gte"; did you mean get?'],
    ['-b cities gte x', 'unknown command "gte"; did you mean get?'],
    ['stat', 'unknown command "stat"; did you mean status?'],
    ['node lst', 'unknown command "node lst"; did you mean node ls?'],
    ['node lst --wide', 'unknown command "node lst"; did you mean node ls?'],
    ['ring pln', 'unknown command "ring pln"; did you mean ring plan?'],
    ['drain n2', 'unknown command "drain"; did you mean node drain?'],
    ['node undrain n2', 'unknown command "node undrain"; did you mean node recommission?'],
    ['node uncordon n2', 'unknown command "node uncordon"; did you mean node recommission?'],
    ['undrain n2', 'unknown command "undrain"; did you mean node recommission?'],
    ['uncordon n2', 'unknown command "uncordon"; did you mean node recommission?'],
    ['nonsense', 'unknown command "nonsense"; kvctl --help lists the commands'],
    ['bucket fill', 'unknown command "bucket fill"; bucket has these commands: ls, info, create, config, index, rm'],
    ['endpoint health', 'unknown command "endpoint"; did you mean status?'],
    ['member remove n2', 'unknown command "member"; did you mean node decommission?'],
    ['constructor', 'unknown command "constructor"; kvctl --help lists the commands'],
  ] as const) {
    const { code, err, out, requests } = await kvctl(line.split(' '));
    t.deepEqual([code, err], [2, `kvctl: ${message}\n`], line);
    t.is(out.length + requests.length, 0);
  }
});

test('commands of other tools are unknown here, and the suggested alternatives exist', async (t) => {
  const commands = await loadCommands(undefined);
  for (const [words, instead] of Object.entries(foreignCommandEquivalents)) {
    t.throws(() => refuseUnknownCommand(words.split(' '), commands), { message: /did you mean/ }, words);
    const named = instead.split(' ').filter((word) => /^[a-z]/.test(word));
    t.notThrows(() => refuseUnknownCommand(named, commands), instead);
  }
});

test('a value may be `help`; after a command that takes no data it requests help', async (t) => {
  const client = new FakeClient();
  t.is((await kvctl(['put', 'k', 'help'], { client })).code, 0);
  t.is(client.valueOf('k')?.toString(), 'help');
  t.is((await kvctl(['-b', 'default', 'mset', 'k', 'v', 'help', 'help'], { client })).code, 0);
  t.is(client.valueOf('help')?.toString(), 'help');
  for (const argv of [
    ['status', 'help'],
    ['bucket', 'help'],
    ['node', 'help'],
    ['node', 'drain', 'help'],
    ['help', 'all'],
  ]) {
    const { code, out } = await kvctl(argv, { client });
    t.is(code, 0);
    t.regex(out.toString(), /Options:/, argv.join(' '));
  }
  for (const argv of [['help'], ['help', 'help']]) t.deepEqual((await kvctl(argv)).out, (await kvctl(['--help'])).out);
});

test('surplus arguments after -- are reported as they were typed', async (t) => {
  t.is((await kvctl(['ttl', 'k', '--', '-x'])).err, 'kvctl: unexpected argument: -x. Usage: kvctl ttl <key>\n');
});
