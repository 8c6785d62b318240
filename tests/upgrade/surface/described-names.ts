/** The names that a build promises to programs and operators, read from its own modules, help texts and descriptions. */
import { readdirSync, readFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { Readable, Writable } from 'node:stream';
import { pathToFileURL } from 'node:url';
import { gunzipSync } from 'node:zlib';
import protobuf from 'protobufjs';
import type * as baseModule from '../../../src/base/index.js';
import { packageRoot } from '../../../src/base/index.js';
import type * as configModule from '../../../src/protocol/config/index.js';
import type * as wireModule from '../../../src/protocol/wire/index.js';
import type * as cliModule from '../../../src/tools/cli/index.js';
import { runProgram } from '../../support/cluster.js';
import { type Build, importModule, type ModuleName } from '../releases.js';

export type SurfaceNames = readonly string[];

type Manifest = {
  readonly bin: Readonly<Record<string, string>>;
  readonly exports?: Readonly<
    Record<string, string | { readonly types: { readonly require: string }; readonly default: string }>
  >;
};

export type EntryPoint = { readonly declarations: string; readonly module: Readonly<Record<string, unknown>> };

/** The manual teaches no subject of the cluster's own protocol. The rolling upgrade shows that those still work. */
export const isPublicSubject = (subject: string): boolean => !subject.startsWith('_kv.');

const read = (...path: readonly string[]): string => readFileSync(join(...path), 'utf8');
const load = <Module>(...path: readonly string[]): Promise<Module> => import(pathToFileURL(join(...path)).href);
const moduleOf = <Module>(build: Build, name: ModuleName): Promise<Module> => importModule(build, name);
const manifestOf = ({ root }: Build): Manifest => JSON.parse(read(root, 'package.json'));
const matchesOf = (text: string, pattern: RegExp): SurfaceNames =>
  [...text.matchAll(pattern)].map(([, match = '']) => match);

function sourcesOf({ root }: Build, extension: string): SurfaceNames {
  const names = readdirSync(join(root, 'src'), { recursive: true, encoding: 'utf8' });
  return names.filter((name) => name.endsWith(extension)).map((name) => read(root, 'src', name));
}

/** A release's declarations are kept as it shipped them: each entry point's file for `require` in `dist/lib` of its commit, compressed with gzip. */
function declarationsOf({ name, root }: Build, path: string): string {
  if (name === 'present') return read(root, path);
  const kept = join(packageRoot(), 'tests', 'upgrade', 'surface', 'released', name, `${basename(path)}.gz`);
  return gunzipSync(readFileSync(kept)).toString();
}

/** What programs can import, by the name that they import. */
export async function entryPointsOf(build: Build): Promise<ReadonlyMap<string, EntryPoint>> {
  const entryPoints = new Map<string, EntryPoint>();
  for (const [subpath, target] of Object.entries(manifestOf(build).exports ?? {})) {
    if (typeof target === 'string') continue;
    const module = await load<EntryPoint['module']>(build.root, target.default);
    entryPoints.set(`ringraft${subpath.slice(1)}`, {
      declarations: declarationsOf(build, target.types.require),
      module,
    });
  }
  return entryPoints;
}

async function packageContents(build: Build): Promise<SurfaceNames> {
  const values = [...(await entryPointsOf(build))].flatMap(([entry, { module }]) =>
    Object.entries(module).map(([name, value]) => `${entry}: ${typeof value} ${name}`),
  );
  const { bin, exports = {} } = manifestOf(build);
  return [
    ...values,
    ...Object.keys(exports).map((subpath) => `ringraft${subpath.slice(1)}`),
    ...Object.entries(bin).map((program) => program.join(' at ')),
  ];
}

/** The public subjects that nodes and clients send to, including announcements, which no node subscribes to. */
async function sentSubjects(build: Build): Promise<SurfaceNames> {
  const wire = await moduleOf<Readonly<Record<string, unknown>>>(build, 'wire');
  return Object.entries(wire).flatMap(([name, make]) => {
    const subject: unknown = /(Subject|Root)$/.test(name) && typeof make === 'function' && make('A', 'B', 'C');
    return typeof subject === 'string' && isPublicSubject(subject) ? [subject] : [];
  });
}

async function errorCodes(build: Build): Promise<SurfaceNames> {
  const base = await moduleOf<typeof baseModule>(build, 'base');
  const wire = await moduleOf<typeof wireModule>(build, 'wire');
  return base.errorCodes.map((code) => `${code} = ${wire.codeNumber(code)}`);
}

function protobufFields(reflection: protobuf.ReflectionObject): SurfaceNames {
  const { fullName } = reflection;
  if (reflection instanceof protobuf.Enum)
    return Object.entries(reflection.values).map((value) => `${fullName}.${value.join(' = ')}`);
  const fields = reflection instanceof protobuf.Type ? reflection.fieldsArray : [];
  return [
    ...fields.map(({ repeated, type, name, id }) => `${fullName}.${name}: ${type}${repeated ? '[]' : ''} = ${id}`),
    ...(reflection instanceof protobuf.Namespace ? reflection.nestedArray.flatMap(protobufFields) : []),
  ];
}

type Schema = {
  readonly properties?: Readonly<Record<string, Schema>>;
  readonly items?: Schema;
  readonly anyOf?: readonly Schema[];
  readonly enum?: readonly unknown[];
};

function keysIn({ properties = {}, items, anyOf = [], enum: values = [] }: Schema, path: string): SurfaceNames {
  return [
    ...values.map((value) => `${path} = ${value}`),
    ...Object.entries(properties).flatMap(([key, schema]) => [`${path}.${key}`, ...keysIn(schema, `${path}.${key}`)]),
    ...(items === undefined ? [] : keysIn(items, `${path}[]`)),
    ...anyOf.flatMap((schema) => keysIn(schema, path)),
  ];
}

async function configurationKeys(build: Build): Promise<SurfaceNames> {
  const { configJsonSchema } = await moduleOf<typeof configModule>(build, 'config');
  return keysIn(configJsonSchema() as Schema, '');
}

async function helpOf({ run }: typeof cliModule, argv: SurfaceNames): Promise<string> {
  let text = '';
  const collect = (chunk: Buffer, _encoding: string, done: () => void): void => {
    text += chunk.toString();
    done();
  };
  // With 0 columns no line is wrapped.
  const out = Object.assign(new Writable({ write: collect }), { columns: 0 });
  const io = { out, err: out, in: Readable.from([]), env: {}, signal: new AbortController().signal };
  const code = await run(argv, io, { version: '0' } as cliModule.CliDependencies);
  if (code !== 0) throw new Error(`kvctl ${argv.join(' ')}: exit code ${code}\n${text}`);
  return text;
}

/** The command with its flags and their choices, and all commands below it with their aliases. */
async function commandsFrom(
  cli: typeof cliModule,
  commandPath: SurfaceNames,
  topLines: SurfaceNames = [],
): Promise<SurfaceNames> {
  const command = ['kvctl', ...commandPath].join(' ');
  const names = [command];
  const help = await helpOf(cli, commandPath.length === 0 ? ['help', 'all'] : [...commandPath, '--help']);
  const lines = help.split(/\nExamples:|\nGlobal Options: /)[0]?.split('\n') ?? [];
  // A command may only name the global options, which the help of kvctl itself describes.
  const globalOptions: SurfaceNames = help.split('\nGlobal Options: ')[1]?.match(/--[\w-]+/g) ?? [];
  const inheritedLines = topLines.filter((line) =>
    globalOptions.includes(/^ +(?:-\w, )?(--[\w-]+)/.exec(line)?.[1] ?? ''),
  );
  for (const line of [...lines, ...inheritedLines]) {
    const listedUnder = (label: string): SurfaceNames =>
      new RegExp(`\\[${label}: ([^\\]]+)\\]`).exec(line)?.[1]?.split(', ') ?? [];
    const [, shortFlag, flag] = /^ +(?:(-\w), )?(--[\w-]+)/.exec(line) ?? [];
    const [, subcommand] = new RegExp(`^ +${command} ([a-z][\\w-]*)`).exec(line) ?? [];
    if (flag !== undefined) {
      const forms = [
        flag,
        ...(shortFlag === undefined ? [] : [shortFlag]),
        ...listedUnder('choices').map((choice) => `${flag} ${choice}`),
      ];
      names.push(...forms.map((form) => `${command} ${form}`));
    } else if (subcommand !== undefined) {
      names.push(...listedUnder('aliases').map((alias) => `${command} ${alias}`));
      names.push(
        ...(await commandsFrom(cli, [...commandPath, subcommand], commandPath.length === 0 ? lines : topLines)),
      );
    }
  }
  return names;
}

/** By the kind of name. */
export async function describedNames(build: Build): Promise<Readonly<Record<string, SurfaceNames>>> {
  const kvdHelp = (await runProgram(build.kvd, ['--help'])).stdout.toString();
  return {
    'exports and programs of the package': await packageContents(build),
    'subjects that are sent to': await sentSubjects(build),
    // The gateway derives the base64 form of a header from its name, so the sources need not spell that form.
    headers: sourcesOf(build, '.ts').flatMap((text) => matchesOf(text, /'((?:Kv|KV|Nats|Snap)-[\w-]+?)(?:-B64)?'/g)),
    'error codes': await errorCodes(build),
    'protobuf fields': sourcesOf(build, '.proto').flatMap((text) => protobufFields(protobuf.parse(text).root)),
    'configuration keys': await configurationKeys(build),
    'commands and flags of kvctl': await commandsFrom(await moduleOf(build, 'cli'), []),
    'flags and variables of kvd': matchesOf(kvdHelp, /(--[a-z][\w-]*|\b(?:KVD|NATS)_\w+)/g),
  };
}
