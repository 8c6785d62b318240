/** Goal: an editor shows every type of the package under its own name, and a program can import exactly what exists. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import test from '#ava';
import { packageRoot } from '../../src/base/index.js';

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
 * Internal types that public ones mention, and that no release exported. A program cannot import them. If a type is
 * meant to be public, list it in the entry point instead.
 */
const unexported: Readonly<Record<string, readonly string[]>> = {
  './dist/lib/index.d.cts': [
    'ArgumentFields',
    'ArgumentKind',
    'BrokenRoute',
    'BrokenServer',
    'CatalogueEntryOf',
    'CheckedFields',
    'CheckedValue',
    'CoreClient',
    'DuplicateIndexValues',
    'FieldCheck',
    'FieldChecks',
    'FieldlessStepOf',
    'Leadership',
    'LeadersSetting',
    'ManagerTable',
    'MeaningOfUndefined',
    'MethodResult',
    'NatsPathsStatus',
    'OperationNameIn',
    'OptionalNames',
    'OptionKindsOf',
    'OptionNameOf',
    'PlacementView',
    'ReceptionStatus',
    'RequestEntry',
    'RequestOptionKinds',
    'RequestOptionName',
    'RequestOptionTable',
    'RequestOptionType',
    'RequestsOf',
    'ResponseBody',
    'RoutingClient',
    'SharedOptionKinds',
    'StandbyObstacle',
    'StepsOf',
    'StrayNode',
    'SubjectConflict',
    'UniqueCheckProgress',
    'UniqueCheckState',
    'ValueCheck',
    'VoterStatus',
    'WriteFlagKindsOf',
  ],
  './dist/lib/kv.d.cts': ['AddedField', 'BucketMethods', 'FullStatus', 'MeaningOfUndefined'],
};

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
    const listed = namesIn(text, /^export type \{([^}]*)\}/gm).flatMap((list) => list.split(/[\s,]+/));
    const local = namesIn(text, /^(?:declare )?(?:type|interface|enum|class|abstract class) (\w+)/gm);
    t.deepEqual(
      local.filter((name) => !listed.includes(name)).sort(),
      [...(unexported[path] ?? [])].sort(),
      'the public API mentions a type that its entry point does not list',
    );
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
