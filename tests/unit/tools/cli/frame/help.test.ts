/** Goal: the first help fits a screen and leads to every command, and every example can be pasted from any terminal. */
import { Readable, Writable } from 'node:stream';
import test from '#ava';
import { loadCommands } from '../../../../../src/tools/cli/catalogue.js';
import type { CliCommand } from '../../../../../src/tools/cli/frame/command.js';
import { type CliDependencies, run } from '../../../../../src/tools/cli/index.js';
import { kvctl } from '../../../../support/fakes/fake-client.js';

async function helpOf(words: readonly string[], columns: number): Promise<string> {
  let text = '';
  const collect = (chunk: Buffer, _encoding: string, done: () => void): void => {
    text += chunk.toString();
    done();
  };
  const out = Object.assign(new Writable({ write: collect }), { columns });
  const io = { out, err: out, in: Readable.from([]), env: {}, signal: new AbortController().signal };
  await run([...words, '--help'], io, { version: '0' } as CliDependencies);
  return text;
}

const withPaths = (commands: readonly CliCommand[], parent: readonly string[] = []): [string[], CliCommand][] =>
  commands.flatMap((command) => {
    const words = [...parent, command.name];
    return [[words, command], ...withPaths(command.subcommands ?? [], words)];
  });

test('the first help fits a screen, begins with the first commands, and names every command', async (t) => {
  const help = await helpOf([], 80);
  const lines = help.trimEnd().split('\n');
  t.true(lines.length < 24, `${lines.length} lines`);
  t.deepEqual(
    lines.filter(({ length }) => length > 80),
    [],
  );
  t.regex(help, /^Usage: .*\n {2}up .*\n {2}status .*\n {2}put .*\n {2}get /);
  t.regex(help, /^Partition testing +fault check\b/m);
  t.regex(help, /kvctl help all/);
  for (const { name } of await loadCommands(undefined)) t.regex(help, new RegExp(` ${name}\\s`));
});

test('without a command, the first help follows the usage error', async (t) => {
  const { code, out, err } = await kvctl([]);
  t.deepEqual([code, out.length, err], [2, 0, `kvctl: a command is required\n${await helpOf([], 80)}`]);
});

test('every example is a line of its own at any width, and no number is called a string', async (t) => {
  for (const [words, { examples = [] }] of withPaths(await loadCommands(undefined))) {
    for (const columns of [40, 100]) {
      const help = await helpOf(words, columns);
      for (const [commandLine] of examples) t.true(help.split('\n').includes(`  ${commandLine}`), commandLine);
      t.notRegex(help, /\[string\]/, words.join(' '));
    }
  }
});

test('at 80 columns, only the command line of an example or a path is wider', async (t) => {
  for (const [words, { examples = [] }] of withPaths(await loadCommands(undefined))) {
    const isUnbreakable = (line: string): boolean =>
      !line.includes(' ') || examples.some(([commandLine]) => line === `  ${commandLine}`);
    const lines = (await helpOf(words, 80)).split('\n');
    t.deepEqual(
      lines.filter((line) => line.length > 80 && !isUnbreakable(line)),
      [],
      words.join(' '),
    );
  }
  t.regex(await helpOf(['import'], 80), /^ {2}redis {5}an RDB .*\n {12}\w/m);
});
