/**
 * Goal: an editor shows every type of the package under its own name, a program can import exactly what exists, and
 * the package exports only what the manual names, with the types that those names need.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import test from '#ava';
import { packageRoot } from '../../src/base/index.js';
import { codeOfManual } from '../support/manual.js';

type Entry = { readonly types: { readonly require: string }; readonly default: string };

type Described = {
  readonly exports: Readonly<Record<string, string | Entry>>;
  readonly dependencies: Readonly<Record<string, string>>;
};

const read = (path: string): string => readFileSync(join(packageRoot(), path), 'utf8');
const { exports, dependencies } = JSON.parse(read('package.json')) as Described;
const namesIn = (text: string, pattern: RegExp): string[] =>
  Array.from(text.matchAll(pattern), ([, name = '']) => name);

/**
 * The helper types from which public ones are built. A program cannot import them. If a type is meant to be public,
 * list it in the entry point instead. If it is internal, give the member that mentions it the tag `internal`.
 */
const unexported: Readonly<Record<string, readonly string[]>> = {
  './dist/lib/index.d.cts': [
    'Brand',
    'BucketId',
    'BucketIndex',
    'BucketKey',
    'BucketLevel',
    'BucketMode',
    'BucketValue',
    'ClusterSettings',
    'EvictionPolicy',
    'ExactOptionsOf',
    'FreeSpaceState',
    'KnownFields',
    'LeadersSetting',
    'MapBucketSettings',
    'MeaningOfUndefined',
    'MergeKind',
    'Merging',
    'Mirroring',
    'NodeCondition',
    'NodeId',
    'OptionKind',
    'OptionsOf',
    'PeerStatus',
    'RaftTimings',
    'ReplicaId',
    'ReplicatingOptions',
    'RequestOptionKinds',
    'ShardId',
    'TypeOfKind',
    'WithoutRevision',
  ],
  './dist/lib/kv.d.cts': [
    'AllOf',
    'BucketKey',
    'BucketMethods',
    'BucketOptions',
    'BucketValue',
    'ExactOptionsOf',
    'JetStreamError',
    'MeaningOfUndefined',
    'NatsClient',
    'OptionKind',
    'OptionsOf',
    'OptionsOfCall',
    'TypeOfKind',
    'Writable',
  ],
};

const isInManual = codeOfManual(packageRoot());
/** The manual describes `ringraft/kv` as the interface of `@nats-io/kv`. */
const natsKvExports: readonly string[] = read('node_modules/@nats-io/kv/lib/mod.d.ts').match(/\w+/g) ?? [];

const typeOnlyExportsIn = (text: string): string[] =>
  namesIn(text, /^export type \{([^}]*)\}/gm).flatMap((list) => list.match(/\w+/g) ?? []);

/** The exports that are neither roots, nor mentioned directly or indirectly by the declaration of a root. */
function unreachableExports(text: string, isRoot: (name: string) => boolean): string[] {
  const exported = new Set([...namesIn(text, /^export (?:declare )?\w+ (\w+)/gm), ...typeOnlyExportsIn(text)]);
  const declarations = text.split(/^(?=export |declare |type |import )/m).map((declaration) => ({
    name: /^(?:export )?(?:declare )?(?:type|interface|class|const|function) (\w+)/.exec(declaration)?.[1],
    words: declaration.replaceAll(/'.*?'|".*?"/g, '').match(/\w+/g) ?? [],
  }));
  const reached = new Set(exported.values().filter(isRoot));
  for (const reachedName of reached) {
    for (const { name, words } of declarations) if (name === reachedName) for (const word of words) reached.add(word);
  }
  return [...exported.difference(reached)];
}

test('an export that no root mentions is found', (t) => {
  const text =
    'export type A = B;\ntype B = C;\nexport type C = 1;\nexport type D = A;\ndeclare class E {}\nexport type { E };';
  t.deepEqual(
    unreachableExports(text, (name) => name === 'A'),
    ['D', 'E'],
  );
});

for (const entry of Object.values(exports)) {
  if (typeof entry === 'string') continue;
  const path = entry.types.require;
  const declarations = (): string => read(path).replaceAll(/\/\*[\s\S]*?\*\//g, '');

  test(`no name in ${path} is numbered`, (t) => {
    const numbered = new Set(namesIn(declarations(), /\b([A-Za-z]\w*_\d+)\b/g));
    t.deepEqual([...numbered], [], 'the public API mentions two types of one name: rename one in the source');
  });

  test(`every type in ${path} is exported, or known to be internal`, (t) => {
    const text = declarations();
    const listed = typeOnlyExportsIn(text);
    const local = namesIn(text, /^(?:declare )?(?:type|interface|enum|class|abstract class) (\w+)/gm);
    t.deepEqual(
      local.filter((name) => !listed.includes(name)).sort(),
      [...(unexported[path] ?? [])].sort(),
      'the public API mentions a type that its entry point does not list',
    );
  });

  test(`every export of ${path} is named by the manual, or needed by one that is`, (t) => {
    const isRoot = (name: string): boolean =>
      isInManual(name) || (path.endsWith('/kv.d.cts') && natsKvExports.includes(name));
    t.deepEqual(unreachableExports(declarations(), isRoot), []);
  });

  test(`nothing in ${path} is marked as internal or deprecated`, (t) => {
    t.deepEqual(namesIn(read(path), /(.*@(?:internal|deprecated).*)/g), []);
  });

  test(`the values in ${path} are those of the module`, async (t) => {
    const declared = new Set(
      namesIn(declarations(), /^export declare (?:const|function|class|abstract class) (\w+)/gm),
    );
    const module: object = await import(pathToFileURL(join(packageRoot(), entry.default)).href);
    t.deepEqual([...declared].sort(), Object.keys(module).sort());
  });
}

test('nats is pinned to the version that the tests run against', (t) => {
  t.is(dependencies.nats, JSON.parse(read('node_modules/nats/package.json')).version);
});
