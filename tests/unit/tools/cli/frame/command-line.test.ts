/**
 * Goal: wherever the options stand, a line runs the command that it names with exactly its arguments, or is a usage error.
 * Method: for every command and alias, draw a meaning and then spell it as a line. The meaning is the oracle, so the test
 * parses nothing. The handlers are replaced by one that records what it gets.
 */
import assert from 'node:assert/strict';
import { PassThrough, Readable } from 'node:stream';
import test from '#ava';
import { commandAliases, isCommand, loadCommands } from '../../../../../src/tools/cli/catalogue.js';
import {
  type Declarations,
  inCamelCase,
  isOperand,
  type NamedArgument,
  namedArguments,
} from '../../../../../src/tools/cli/frame/arguments.js';
import type { CliCommand } from '../../../../../src/tools/cli/frame/command.js';
import type { CliDependencies } from '../../../../../src/tools/cli/frame/context.js';
import { globalOptions } from '../../../../../src/tools/cli/frame/global-options.js';
import { run } from '../../../../../src/tools/cli/run.js';
import { fc } from '../../../../support/fast-check.js';
import { testSeed } from '../../../../support/seed.js';

type Target = { names: string[]; command: CliCommand; id: string };

/** One use of an option: its words, and the value that they mean. */
type Use = { option: NamedArgument; value: string | boolean; words: string[]; isBareSwitch?: boolean };

/** Each use has its position among the names and operands. `separatorAt` is the number of operands before `--`. */
type Draft = { operands: string[]; uses: [Use, number][]; separatorAt: number | null };

const commands = await loadCommands(undefined);

const namesOf = ({ name, aliases = [] }: CliCommand) => [name, ...aliases];

/** Every way to name a command that runs, such as `rm` and `bucket remove`. */
const targets = commands
  .flatMap((command): Target[] =>
    namesOf(command).flatMap((name) => [
      { names: [name], command, id: command.name },
      ...(command.subcommands ?? []).flatMap((subcommand) =>
        namesOf(subcommand).map((subname) => ({
          names: [name, subname],
          command: subcommand,
          id: `${command.name} ${subcommand.name}`,
        })),
      ),
    ]),
  )
  .filter(({ command }) => command.run !== undefined);

/** With one seed for all, every command would get the same few shapes of line. */
const seedOf = (target: Target) => testSeed + targets.indexOf(target);

const ownArguments = ({ command }: Target) => namedArguments(command.args);

const optionsOf = (target: Target) => [
  ...namedArguments(globalOptions).filter(({ name }) => !ownArguments(target).some((own) => own.name === name)),
  ...ownArguments(target).filter((argument) => !isOperand(argument)),
];

const valuesOf = (declarations: Declarations | undefined, values: Readonly<Record<string, unknown>>) =>
  namedArguments(declarations).map(({ key, name, default: fallback }): [string, unknown[]] => [
    name,
    [values[key]].flat().filter((value) => value !== undefined && value !== fallback),
  ]);

/** Returns the exit code, and what each handler that ran was given. Values stay text, and defaults are left out. */
async function record(argv: readonly string[]) {
  const calls: object[] = [];
  const recording = (command: CliCommand, parentNames: string[] = []): CliCommand => ({
    ...command,
    args: Object.fromEntries(
      Object.entries(command.args ?? {}).map(([key, argument]) => [
        key,
        { ...argument, read: (parsed: unknown) => parsed },
      ]),
    ),
    ...(command.subcommands && { subcommands: command.subcommands.map((each) => recording(each, [command.name])) }),
    ...(command.run && {
      async run(context, args) {
        const entries = [...valuesOf(globalOptions, context.args), ...valuesOf(command.args, args)];
        const values = Object.fromEntries(entries.filter(([, given]) => given.length > 0));
        calls.push({ id: [...parentNames, command.name].join(' '), values });
      },
    }),
  });
  const catalogue = {
    isCommand,
    async loadCommands(word = '') {
      const named = commands.filter(({ name }) => name === (commandAliases.get(word) ?? word));
      return (named.length > 0 ? named : commands).map((command) => recording(command));
    },
  };
  const [out, err] = [new PassThrough().resume(), new PassThrough()];
  const io = { out, err, in: Readable.from([]), env: {}, signal: new AbortController().signal };
  const code = await run(argv, io, { version: '9.9.9' } as CliDependencies, catalogue);
  return { code, calls, err: String(err.read(err.readableLength) ?? '') };
}

const commandWords = [...new Set(targets.flatMap(({ names }) => names))];

const word = fc.oneof(
  fc.constantFrom('orders', 'a/b', 'two words', '007', 'a=b', 'completion', 'version'),
  fc.constantFrom('-5', '-1.5', '-5s', '-', 'true', 'false'),
  fc.constantFrom(...commandWords),
  // These name both a command and a subcommand.
  fc.constantFrom('rm', 'set', 'ls', 'add', 'remove', 'status', 'check', 'history'),
);

function useOf(option: NamedArgument): fc.Arbitrary<Use> {
  const { name, alias, kind, choices } = option;
  const longForms = [`--${name}`, `--${inCamelCase(name)}`];
  const spelling = fc.constantFrom(...longForms, ...(alias ? [alias.length === 1 ? `-${alias}` : `--${alias}`] : []));
  const use = (value: Use['value'], ...words: string[]): Use => ({ option, value, words });
  if (kind === 'flag') {
    return fc
      .tuple(spelling, fc.boolean())
      .chain(([typed, isOn]) =>
        fc.oneof(
          { weight: 2, arbitrary: fc.constant({ ...use(true, typed), isBareSwitch: true }) },
          fc.constantFrom(
            use(false, `--no-${name}`),
            use(isOn, `${typed}=${isOn ? 'yes' : 'off'}`),
            use(isOn, typed, String(isOn)),
          ),
        ),
      );
  }
  return fc
    .tuple(spelling, choices ? fc.constantFrom(...choices) : word)
    .chain(([typed, value]) =>
      fc.constantFrom(
        use(value, typed, value),
        use(value, `${typed}=${value}`),
        ...(/^-\w$/.test(typed) && /^\d+$/.test(value) ? [use(value, typed + value)] : []),
      ),
    );
}

function draftOf(target: Target): fc.Arbitrary<Draft> {
  const operands = ownArguments(target).filter(isOperand);
  const options = optionsOf(target);
  const ownOptions = options.filter(({ name }) => ownArguments(target).some((own) => own.name === name));
  const anyUse = fc.constantFrom(...options, ...ownOptions, ...ownOptions, ...ownOptions).chain(useOf);
  const placed = (use: fc.Arbitrary<Use>) => fc.tuple(use, fc.oneof(fc.nat(target.names.length), fc.nat(6)));
  const repeatedUses = anyUse.chain(({ option }) => fc.array(placed(useOf(option)), { maxLength: 2 }));
  return fc.record({
    operands: fc.array(word, {
      minLength: operands.filter(({ isRequired }) => isRequired).length,
      maxLength: operands.length + (operands.at(-1)?.kind === 'operands' ? 2 : 0),
    }),
    uses: fc
      .tuple(
        fc.tuple(...options.filter(({ isRequired }) => isRequired).map((option) => placed(useOf(option)))),
        fc.array(placed(anyUse), { minLength: 1, maxLength: 3 }),
        repeatedUses,
      )
      .map((groups) => groups.flat()),
    separatorAt: fc.option(fc.nat(2), { freq: 2 }),
  });
}

/** Returns the line, and the uses in their order on it. No option follows `--`. */
function spell({ names }: Target, { operands, uses, separatorAt }: Draft) {
  const words = [...names, ...operands];
  const end = Math.min(words.length, names.length + (separatorAt ?? operands.length));
  const parts: (Partial<Use> & Pick<Use, 'words'>)[] = words.slice(0, end).map((text) => ({ words: [text] }));
  for (const [use, position] of uses.toSorted(([, a], [, b]) => b - a)) parts.splice(Math.min(position, end), 0, use);
  // `--yes true` gives the switch a value. An operand `true` can follow only a switch that has one.
  const argv = parts.flatMap(({ words: partWords, isBareSwitch }, index) =>
    isBareSwitch && ['true', 'false'].includes(parts[index + 1]?.words[0] ?? '') ? `${partWords[0]}=true` : partWords,
  );
  return {
    argv: separatorAt === null ? argv : [...argv, '--', ...words.slice(end)],
    orderedUses: parts.filter((part): part is Use => part.option !== undefined),
  };
}

function expectedValues(target: Target, operands: string[], orderedUses: Use[]) {
  const values = new Map<string, unknown[]>(
    ownArguments(target)
      .filter(isOperand)
      .map(({ name, kind }, index) => [name, operands.slice(index, kind === 'operands' ? undefined : index + 1)]),
  );
  for (const { option, value } of orderedUses) {
    const isJoined = values.has(option.name) && option.repeats === true;
    values.set(
      option.name,
      isJoined ? [`${values.get(option.name)},${value}`] : value === option.default ? [] : [value],
    );
  }
  return Object.fromEntries([...values].filter(([, given]) => given.length > 0));
}

/** The only reasons to refuse a line that was spelt from a meaning. */
function mayBeRefused(target: Target, argv: string[], orderedUses: Use[]) {
  const usesOf = (key: string | number) => orderedUses.filter(({ option }) => option.key === key);
  const hasConflict = target.command.conflicts?.every((key) => usesOf(key).length > 0);
  const isRepeated = orderedUses.some(({ option }) => option.repetitionAdvice && usesOf(option.key).length > 1);
  // `-r scan bench` is a reversed scan, and also a benchmark at the rate "scan".
  const isSwitchElsewhere = ({ option, words: [typed = ''] }: Use) =>
    argv.indexOf(typed) < argv.lastIndexOf(target.names.at(-1) as string) &&
    targets
      .filter(({ names }) => names.every((name) => argv.includes(name)))
      .flatMap(optionsOf)
      .some(
        ({ name, alias, kind }) =>
          [`--${name}`, `-${alias}`].includes(typed) && (kind === 'flag') !== (option.kind === 'flag'),
      );
  return hasConflict || isRepeated || orderedUses.some(isSwitchElsewhere);
}

/** Whether the command may take the line for doubtful. */
function mayBeDoubtful({ command }: Target, argv: string[], orderedUses: Use[]) {
  const isDoubtfulUse = ({ option, words: [typed = '', value = ''] }: Use) =>
    (option.kind === 'flag' && value !== '') ||
    (['-p', '-n'].includes(typed) && /^\d+$/.test(value)) ||
    (option.selects === true && orderedUses.filter((use) => use.option === option).length > 1);
  const mayOptionFollowProgram = command.name === 'lock' && !argv.includes('--');
  return mayOptionFollowProgram || orderedUses.some(isDoubtfulUse);
}

/** Of an option that joins only some values, the others have a meaning of their own. */
const isModelled = ({ uses }: Draft) => uses.every(([{ option }]) => typeof option.repeats !== 'function');

test('options in any position give the same command and arguments', async (t) => {
  let [lineCount, refusalCount] = [0, 0];
  for (const target of targets) {
    const property = fc.property(draftOf(target).filter(isModelled), async (draft) => {
      const { argv, orderedUses } = spell(target, draft);
      const { code, calls, err } = await record(argv);
      if (calls.length === 0 && err.includes('nothing was done: ') && mayBeDoubtful(target, argv, orderedUses)) return;
      lineCount++;
      if (code === 2 && calls.length === 0 && mayBeRefused(target, argv, orderedUses)) return void refusalCount++;
      const call = { id: target.id, values: expectedValues(target, draft.operands, orderedUses) };
      assert.deepEqual({ argv, code, calls, err }, { argv, code: 0, calls: [call], err });
    });
    await fc.assert(property, { numRuns: 24, sampleRuns: 5, seed: seedOf(target) });
  }
  t.true(refusalCount < lineCount / 20, `${refusalCount} of ${lineCount} lines were refused`);
});

test('a switch of another command, or a word too many, is refused in any position', async (t) => {
  const switches = targets.flatMap(optionsOf).filter(({ kind }) => kind === 'flag');
  for (const target of targets) {
    const declared = [...optionsOf(target), ...ownArguments(target)];
    const foreignSwitches = switches.filter(({ name }) => !declared.some((argument) => argument.name === name));
    const operands = ownArguments(target).filter(isOperand);
    const hasList = operands.at(-1)?.kind === 'operands';
    const property = fc.property(
      fc.array(word, { minLength: operands.length, maxLength: operands.length }),
      fc.constantFrom(...foreignSwitches.map(({ name }) => `--${name}`), ...(hasList ? [] : ['extra'])),
      fc.nat(target.names.length + operands.length),
      async (values, stray, position) => {
        const argv = [...target.names, ...values].toSpliced(stray === 'extra' ? Infinity : position, 0, stray);
        // Before the command, an option that takes a value elsewhere makes this a valid line of another command.
        const takesValue = ({ name, kind }: NamedArgument) => `--${name}` === stray && kind !== 'flag';
        fc.pre(position >= target.names.length || !targets.flatMap(ownArguments).some(takesValue));
        const { code, calls } = await record(argv);
        assert.deepEqual({ argv, code, calls }, { argv, code: 2, calls: [] });
      },
    );
    await fc.assert(property, { numRuns: 6, sampleRuns: 2, seed: seedOf(target) });
  }
  t.pass();
});

test('a switch before a command does not take its name as a value', async (t) => {
  for (const [line, id, values] of [
    ['--yes bucket rm orders', 'bucket rm', { name: ['orders'], yes: [true] }],
    ['bucket -y rm rm', 'bucket rm', { name: ['rm'], yes: [true] }],
    ['--wait node add n4', 'node add', { node: ['n4'], wait: [true] }],
    ['--keep-ttl put true false', 'put', { key: ['true'], value: ['false'], 'keep-ttl': [true] }],
    ['-b bucket rm orders', 'del', { keys: ['orders'], bucket: ['bucket'] }],
    ['-n5 KEYS', 'keys', { limit: ['5'] }],
    ['-r get a --prefix', 'scan', { PREFIX: ['a'], reverse: [true] }],
    ['init --removeApp a --removeApp=b', 'init', { 'remove-app': ['a,b'] }],
    ['node set n1 --host -5 --host b', 'node set', { node: ['n1'], host: ['-5,b'] }],
  ] as const) {
    t.like(await record(line.split(' ')), { code: 0, calls: [{ id, values }] }, line);
  }
});

test('a line that names no command, or could name two, is refused', async (t) => {
  for (const [line, message] of [
    ['--keep-ttl bucket set carts --ttl 1h', /unknown option --keep-ttl/],
    ['--yes lease rm job', /unknown option --yes/],
    ['-r scan bench', /cannot tell which word is the command/],
    ['--yes help del', /./],
    ['-- del k', /./],
    ['bucket -- rm orders', /./],
    ['ring -- plan', /./],
  ] as const) {
    const { code, calls, err } = await record(line.split(' '));
    t.deepEqual([code, calls], [2, []], line);
    t.regex(err, message, line);
  }
});
