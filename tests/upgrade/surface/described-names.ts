/** The names that a build promises to programs and operators, read from its own modules, help texts and descriptions. */
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { Readable, Writable } from 'node:stream';
import { pathToFileURL } from 'node:url';
import protobuf from 'protobufjs';
import type * as baseModule from '../../../src/base/index.js';
import type * as configModule from '../../../src/protocol/config/index.js';
import type * as wireModule from '../../../src/protocol/wire/index.js';
import type * as cliModule from '../../../src/tools/cli/index.js';
import { runProgram } from '../../support/cluster.js';
import { type Build, importModule, type ModuleName } from '../releases.js';

export type Names = readonly string[];

type Manifest = {
  readonly bin: Readonly<Record<string, string>>;
  readonly exports?: Readonly<Record<string, string | { readonly types: string; readonly default: string }>>;
};

export type EntryPoint = { readonly declarations: string; readonly module: Readonly<Record<string, unknown>> };

const read = (...path: readonly string[]): string => readFileSync(join(...path), 'utf8');
const load = <Module>(...path: readonly string[]): Promise<Module> => import(pathToFileURL(join(...path)).href);
const folderOf = <Module>(build: Build, name: ModuleName): Promise<Module> => importModule(build, name);
const manifestOf = ({ root }: Build): Manifest => JSON.parse(read(root, 'package.json'));
const matchesOf = (text: string, pattern: RegExp): Names => [...text.matchAll(pattern)].map(([, found = '']) => found);

function sourcesOf({ root }: Build, extension: string): Names {
  const names = readdirSync(join(root, 'src'), { recursive: true, encoding: 'utf8' });
  // The benchmarks speak the protocols of other systems.
  const own = names.filter((name) => name.endsWith(extension) && !/^(compare|harness.benchmarks)/.test(name));
  return own.map((name) => read(root, 'src', name));
}

/** What programs can import, by the name that they import. */
export async function entryPointsOf(build: Build): Promise<ReadonlyMap<string, EntryPoint>> {
  const found = new Map<string, EntryPoint>();
  for (const [path, target] of Object.entries(manifestOf(build).exports ?? {})) {
    if (typeof target === 'string') continue;
    const module = await load<EntryPoint['module']>(build.root, target.default);
    found.set(`ringraft${path.slice(1)}`, { declarations: read(build.root, target.types), module });
  }
  return found;
}

async function packageContents(build: Build): Promise<Names> {
  const values = [...(await entryPointsOf(build))].flatMap(([entry, { module }]) =>
    Object.entries(module).map(([name, value]) => `${entry}: ${typeof value} ${name}`),
  );
  const { bin, exports = {} } = manifestOf(build);
  return [...values, ...Object.keys(exports), ...Object.entries(bin).map((program) => program.join(' at '))];
}

/** The subjects that nodes and clients send to, including announcements, which no node subscribes to. */
async function sentSubjects(build: Build): Promise<Names> {
  const wire = await folderOf<Readonly<Record<string, unknown>>>(build, 'wire');
  return Object.entries(wire).flatMap(([name, make]) => {
    const subject: unknown = /(Subject|Root)$/.test(name) && typeof make === 'function' && make('A', 'B', 'C');
    return typeof subject === 'string' ? [subject] : [];
  });
}

async function errorCodes(build: Build): Promise<Names> {
  const base = await folderOf<typeof baseModule>(build, 'base');
  const wire = await folderOf<typeof wireModule>(build, 'wire');
  return base.errorCodes.map((code) => `${code} = ${wire.codeNumber(code)}`);
}

function protobufFields(within: protobuf.ReflectionObject): Names {
  const { fullName } = within;
  if (within instanceof protobuf.Enum)
    return Object.entries(within.values).map((value) => `${fullName}.${value.join(' = ')}`);
  const fields = within instanceof protobuf.Type ? within.fieldsArray : [];
  return [
    ...fields.map(({ repeated, type, name, id }) => `${fullName}.${name}: ${type}${repeated ? '[]' : ''} = ${id}`),
    ...(within instanceof protobuf.Namespace ? within.nestedArray.flatMap(protobufFields) : []),
  ];
}

type Schema = {
  readonly properties?: Readonly<Record<string, Schema>>;
  readonly items?: Schema;
  readonly anyOf?: readonly Schema[];
  readonly enum?: readonly unknown[];
};

function keysIn({ properties = {}, items, anyOf = [], enum: values = [] }: Schema, path: string): Names {
  return [
    ...values.map((value) => `${path} = ${value}`),
    ...Object.entries(properties).flatMap(([key, schema]) => [`${path}.${key}`, ...keysIn(schema, `${path}.${key}`)]),
    ...(items === undefined ? [] : keysIn(items, `${path}[]`)),
    ...anyOf.flatMap((schema) => keysIn(schema, path)),
  ];
}

export async function configurationKeys(build: Build): Promise<Names> {
  const { configJsonSchema } = await folderOf<typeof configModule>(build, 'config');
  return keysIn(configJsonSchema() as Schema, '');
}

async function helpOf({ run }: typeof cliModule, words: Names): Promise<string> {
  let text = '';
  const collect = (chunk: Buffer, _encoding: string, done: () => void): void => {
    text += chunk.toString();
    done();
  };
  // With 0 columns no line is wrapped.
  const out = Object.assign(new Writable({ write: collect }), { columns: 0 });
  const io = { out, err: out, in: Readable.from([]), env: {}, signal: new AbortController().signal };
  const code = await run([...words, '--help'], io, { version: '0' } as cliModule.Dependencies);
  if (code !== 0) throw new Error(`kvctl ${words.join(' ')} --help: exit code ${code}\n${text}`);
  return text;
}

/** The command with its flags and their choices, and all commands below it with their aliases. */
async function commandsFrom(cli: typeof cliModule, words: Names, topLines: Names = []): Promise<Names> {
  const command = ['kvctl', ...words].join(' ');
  const names = [command];
  const help = await helpOf(cli, words);
  const lines = help.split(/\nExamples:|\nGlobal Options: /)[0]?.split('\n') ?? [];
  // A command may only name the global options, which the help of kvctl itself describes.
  const named: Names = help.split('\nGlobal Options: ')[1]?.match(/--[\w-]+/g) ?? [];
  const inherited = topLines.filter((line) => named.includes(/^ +(?:-\w, )?(--[\w-]+)/.exec(line)?.[1] ?? ''));
  for (const line of [...lines, ...inherited]) {
    const listed = (label: string): Names => new RegExp(`\\[${label}: ([^\\]]+)\\]`).exec(line)?.[1]?.split(', ') ?? [];
    const [, short, flag] = /^ +(?:(-\w), )?(--[\w-]+)/.exec(line) ?? [];
    const [, below] = new RegExp(`^ +${command} ([a-z][\\w-]*)`).exec(line) ?? [];
    if (flag !== undefined) {
      const forms = [
        flag,
        ...(short === undefined ? [] : [short]),
        ...listed('choices').map((choice) => `${flag} ${choice}`),
      ];
      names.push(...forms.map((form) => `${command} ${form}`));
    } else if (below !== undefined) {
      names.push(...listed('aliases').map((alias) => `${command} ${alias}`));
      names.push(...(await commandsFrom(cli, [...words, below], words.length === 0 ? lines : topLines)));
    }
  }
  return names;
}

/** By the kind of name. */
export async function describedNames(build: Build): Promise<Readonly<Record<string, Names>>> {
  const kvdHelp = (await runProgram(build.kvd, ['--help'])).stdout.toString();
  return {
    'exports and programs of the package': await packageContents(build),
    'subjects that are sent to': await sentSubjects(build),
    headers: sourcesOf(build, '.ts').flatMap((text) => matchesOf(text, /'((?:Kv|KV|Nats|Snap)-[\w-]+)'/g)),
    'error codes': await errorCodes(build),
    'protobuf fields': sourcesOf(build, '.proto').flatMap((text) => protobufFields(protobuf.parse(text).root)),
    'configuration keys': await configurationKeys(build),
    'commands and flags of kvctl': await commandsFrom(await folderOf(build, 'cli'), []),
    'flags and variables of kvd': matchesOf(kvdHelp, /(--[a-z][\w-]*|\b(?:KVD|NATS)_\w+)/g),
  };
}
