/**
 * Goal: the path of a command's file matches the words that are typed, and loading a command lazily gives the same
 * command as loading all of them.
 */
import { readdirSync, readFileSync } from 'node:fs';
import { join, sep } from 'node:path';
import { pathToFileURL } from 'node:url';
import test from '#ava';
import { packageRoot } from '../../../../src/base/index.js';
import { commandAliases, generatedCommandNames, loadCommands } from '../../../../src/tools/cli/catalogue.js';
import { inCamelCase } from '../../../../src/tools/cli/frame/arguments.js';
import type { CliCommand } from '../../../../src/tools/cli/frame/command.js';
import { kvctl } from '../../../support/fakes/fake-client.js';

const wordOf = ({ name }: CliCommand): string => name;

const belowOf = ({ subcommands = [] }: CliCommand): readonly CliCommand[] => subcommands;

test('arguments that name a command load only that command', async (t) => {
  const all = await loadCommands(undefined);
  t.true(all.length > 20);
  for (const loaded of all) {
    const word = wordOf(loaded);
    t.deepEqual((await loadCommands(word)).map(wordOf), [word]);
  }
});

test('an alias is known before its command is loaded, and is a word of its own', async (t) => {
  const all = await loadCommands(undefined);
  const own = all.flatMap(({ aliases = [] }) => aliases);
  t.deepEqual([...own].sort(), [...commandAliases.keys()].sort());
  for (const [other, word] of commandAliases) t.deepEqual((await loadCommands(other)).map(wordOf), [word]);
});

test('arguments that name no command load all of them, for help, completion and suggestions', async (t) => {
  const all = (await loadCommands(undefined)).map(wordOf);
  t.is(new Set(all).size, all.length);
  for (const first of ['--help', '-o', 'gett', 'completion', '--get-yargs-completions', '', 'toString', '__proto__']) {
    t.deepEqual((await loadCommands(first)).map(wordOf), all, first);
  }
});

const isCommand = (value: unknown): boolean =>
  typeof value === 'object' && value !== null && 'name' in value && ('run' in value || 'subcommands' in value);

/** `node/drain.ts` is `node drain`, because `node.ts` exists. `local/up.ts` is `up`. */
async function wordsOfFiles(): Promise<readonly string[]> {
  const directory = join('src', 'tools', 'cli', 'commands');
  const files = readdirSync(join(packageRoot(), directory), { recursive: true, encoding: 'utf8' });
  const words: string[] = [];
  for (const file of files.filter((name) => name.endsWith('.ts'))) {
    const compiled = join(packageRoot(), 'dist', directory, file.replace(/ts$/, 'js'));
    if (!Object.values(await import(pathToFileURL(compiled).href)).some(isCommand)) continue;
    const path = file.replace(/\.ts$/, '').split(sep);
    words.push((files.includes(`${path[0]}.ts`) ? path : path.slice(1)).join(' '));
  }
  return words;
}

/** A tiny subcommand is defined in the file of its parent: `lease grant` in `lease.ts`. */
function isInParentFile(words: string): boolean {
  const [parent, name] = words.split(' ');
  if (name === undefined) return false;
  const source = readFileSync(join(packageRoot(), 'src', 'tools', 'cli', 'commands', `${parent}.ts`), 'utf8');
  return new RegExp(`^const ${inCamelCase(name)} = `, 'm').test(source);
}

/** The subcommands that the help of a command lists. */
async function helpWords(words: readonly string[]): Promise<readonly string[]> {
  const help = (await kvctl(words.length === 0 ? ['help', 'all'] : [...words, '--help'])).out.toString();
  const offered = help.split(/\n(?:Examples|Global Options):/)[0]?.matchAll(/^ {2}kvctl ([a-z -]+)/gm) ?? [];
  return [...offered].map(([, found = '']) => found.trim().split(/ {2}| (?=-)/, 1)[0] as string);
}

test('every command is defined at the path that is typed, or has a description; the help offers it', async (t) => {
  const all = await loadCommands(undefined);
  const listed = all.flatMap((loaded) => [
    wordOf(loaded),
    ...belowOf(loaded).map((command) => `${wordOf(loaded)} ${command.name}`),
  ]);
  const defined = [...(await wordsOfFiles()), ...listed.filter(isInParentFile), ...generatedCommandNames];
  t.deepEqual([...listed].sort(), defined.sort());
  const offered = await helpWords([]);
  // yargs provides that command.
  t.deepEqual(
    offered.filter((word) => word !== 'completion'),
    all.map(wordOf),
  );
  for (const loaded of all.filter((each) => belowOf(each).length > 0)) {
    const word = wordOf(loaded);
    const below = belowOf(loaded).map((command) => `${word} ${command.name}`);
    t.deepEqual(
      (await helpWords([word])).filter((each) => each !== word),
      below,
      word,
    );
  }
});
