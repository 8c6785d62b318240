/**
 * A suite is one ava file that loads many test files, and declares their tests as its own.
 *
 * ava starts a process for each file. Loading the product there, and compiling its hot code again, takes several times as long as most
 * files' tests. So the files of a suite share a process. Their tests run one at a time, and must undo what they change in it.
 *
 * Test files import `#ava`, which `imports` in package.json resolves to `declarations.ts` in a suite and to ava otherwise.
 */
import { pathToFileURL } from 'node:url';
import test, { type Implementation } from 'ava';
import { declarations, type TestDeclaration } from './declarations.js';

/** ava requires all tests to be declared in one turn of the event loop, so a suite loads all its files first. */
export async function loadDeclarations(path: string): Promise<readonly TestDeclaration[]> {
  await import(pathToFileURL(path).href);
  if (declarations.every(({ kind }) => kind === 'before' || kind === 'after'))
    throw new Error(`${path} declares no test`);
  return declarations.splice(0);
}

export function declare({ kind, implementation }: TestDeclaration, title: string): void {
  const declareByKind = {
    test: test.serial,
    failing: test.serial.failing,
    skip: test.serial.skip,
    before: test.serial.before,
    after: test.after.always,
  };
  declareByKind[kind](title, implementation as Implementation<[]>);
}

/** The suites of a bare `npx ava`. Tests keep their titles for `--match`, unless an earlier file has used the title. */
export async function declareSuite(paths: readonly string[]): Promise<void> {
  const files = [];
  for (const path of paths) files.push({ path, fileDeclarations: await loadDeclarations(path) });
  const usedTitles = new Set<string>();
  for (const { path, fileDeclarations } of files) {
    for (const declaration of fileDeclarations) {
      const { title } = declaration;
      declare(declaration, usedTitles.has(title) ? `${title} (${path})` : title);
      usedTitles.add(title);
    }
  }
}
