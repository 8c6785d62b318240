/**
 * Goal: every type, subject and name that the manual of the last release teaches is still there, and still compatible.
 * Additions are welcome.
 * Method: both sides are read from the builds in the same way. Changes that are made on purpose show that the comparison can fail.
 */
import t from '#tap';
import { codeOfManual } from '../support/manual.js';
import { lastRelease, presentBuild, releasedBuild } from './releases.js';
import { compareDeclarations } from './surface/declarations.js';
import { describedNames, type EntryPoint, entryPointsOf, type SurfaceNames } from './surface/described-names.js';
import { promisedDeclarations, promisedNames, unpromisedExports } from './surface/promised-names.js';
import { servedNames } from './surface/served-names.js';

const missing = (released: SurfaceNames, present: SurfaceNames = []): SurfaceNames =>
  [...new Set(released)].filter((name) => !present.includes(name));

const present = await presentBuild();
const presentEntries = await entryPointsOf(present);
const presentNames = { ...(await describedNames(present)), ...(await servedNames(present)) };

const released = await releasedBuild(lastRelease);

t.test(`the names in the manual of ${lastRelease.version} are still offered`, async (t) => {
  const releasedNames = { ...(await describedNames(released)), ...(await servedNames(released)) };
  for (const [kind, names] of Object.entries(releasedNames)) {
    const promised = promisedNames(released.root, kind, names);
    t.ok(promised.length > 0, `${new Set(promised).size} ${kind}`);
    t.same(missing(promised, presentNames[kind]), [], 'none of them is missing');
  }
});

t.test(`a program that follows the manual of ${lastRelease.version} still compiles`, async (t) => {
  t.same(unpromisedExports.filter(codeOfManual(released.root)), [], 'the manual names no export that is left out');
  const entries = [...(await entryPointsOf(released))];
  const verdicts = compareDeclarations(
    entries.map(([name, { declarations, module }]) => ({
      name: name.split('/')[1] ?? 'index',
      released: promisedDeclarations(declarations),
      present: presentEntries.get(name)?.declarations ?? 'export {};',
      values: Object.keys(module),
    })),
  );
  for (const [at, [name]] of entries.entries()) {
    const { comparedExports = 0, breaks = [] } = verdicts[at] ?? {};
    t.ok(comparedExports, `${comparedExports} declarations of ${name}`);
    t.same(breaks, [], 'all of them are compatible');
  }
});

t.test('a renamed subject is found', async (t) => {
  const kind = 'subjects that are served';
  const renamed = await servedNames(present, { subjectPrefix: 'renamed' });
  const lost = missing(presentNames[kind] ?? [], renamed[kind]);
  t.ok(lost.includes('kv.get.> in queue kv'), `${lost.length} subjects are missing`);
});

t.test("changes of today's declarations are found", async (t) => {
  const { declarations, module } = presentEntries.get('ringraft') as EntryPoint;
  const changes: readonly (readonly [from: string | RegExp, to: string, found: RegExp])[] = [
    [/export declare function connect\(/g, 'declare function connect(', /^connect: removed$/],
    ['export declare type Duration', 'declare type Duration', /^Duration: removed$/],
    ["ttl: Duration | 'forever'", 'ttl: string[]', /\(ttl\): lost string$/],
    [/(type PutResult = [^}]*? revision: )number/, '$1string', /^PutResult\.revision: was number, is string$/],
    [/(class Store \{[\s\S]*?\n {4})close\(/, '$1private close(', /\.close: removed$/],
  ];
  const changed = changes.reduce((text, [from, to]) => text.replace(from, to), declarations);
  const [verdict] = compareDeclarations([{ released: declarations, present: changed, values: Object.keys(module) }]);
  const breaks = verdict?.breaks ?? [];
  for (const [, , found] of changes)
    t.ok(
      breaks.some((text) => found.test(text)),
      found.source,
      { breaks },
    );
});

t.test('additions pass, and breaks are judged by the direction in which values flow', async (t) => {
  const cases: readonly (readonly [released: string, present: string, ...breaks: string[]])[] = [
    ['private a; m(other: C): C', 'private b; m(other: C): C; added(): void'],
    ['m(a: string): string | undefined', 'm(a: string | number, b?: number): string'],
    ['m(o: { a: 1 }): { a: 1 }', 'm(o: { a?: 1; b?: 2 }): { a: 1; b: 2 }'],
    ["m(): 'a' | 'b'", "m(): 'a' | 'b' | 'c'"],
    ['m(on: (a: string) => void): void', 'm(on: (a: string, b: number) => void): void; m(): void'],
    ['m(a: string | number): void', 'm(a: string): void', '.m(a): lost number'],
    ['m(a?: string): void', 'm(a: string | undefined): void', '.m(a): now required'],
    ['m(o: { a?: 1; b?: 2 }): void', 'm(o: { a?: 1 }): void', '.m(o).b: removed'],
    ['m(o: { a: 1 }): void', 'm(o: { a: 1; b: 2 }): void', '.m(o).b: now required'],
    ['m(): Promise<string>', 'm(): Promise<string | null>', '.m(): was string, is string | null'],
    ['m(): { a: 1 }[]', 'm(): { a?: 1 }[]', '.m().a: now optional'],
    ["m(): 'a' | 'b'", "m(): 'a' | 'c'", '.m(): lost "b"'],
    ['m(): { a: 1 } | { b: 1 }', 'm(): { a: 1 } | { b: 2 }', '.m().b: removed'],
    ['m(on: (a: 1) => void): void', 'm(on: (a: number) => void): void', '.m(on)(a): was 1, is number'],
    ['private a; m(): [first: C]', 'private a; m(): [first: C]'],
    ['m(): [first: string]', 'm(): [first: number]', '.m(): was string, is number'],
    ['m<A, B>(a: A, b: B): A', 'm<A, B>(a: A, b: B): B', '.m(): was A, is B'],
  ];
  const declare = (members: string): string => `export declare class C { ${members} }`;
  const verdicts = compareDeclarations(
    cases.map(([before, now]) => ({ released: declare(before), present: declare(now), values: [] })),
  );
  for (const [at, [before, now, ...breaks]] of cases.entries()) {
    t.same(
      verdicts[at]?.breaks,
      breaks.map((found) => `C${found}`),
      `${before}  ->  ${now}`,
    );
  }
});
