/**
 * Compares two declaration files with the TypeScript compiler: does a program that compiled against the released one still compile?
 *
 * Assignability of whole types cannot say. It rejects equal classes that have private members, accepts a removed optional property,
 * and compares the parameters of methods in both directions. So types are taken apart here, and the compiler judges the parts.
 */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { API, type Project, SymbolFlags, type Symbol as TypeSymbol } from 'typescript/sync';
import { packageRoot } from '../../../src/base/index.js';
import { TypeComparison } from './type-comparison.js';

export type DeclarationPair = {
  readonly released: string;
  readonly present: string;
  /** The base name under which the other pairs import this one. */
  readonly name?: string;
  /** The exports that exist at run time. A declaration file also declares classes that are exported as types only. */
  readonly values: readonly string[];
};

export type CompatibilityVerdict = { readonly comparedExports: number; readonly breaks: readonly string[] };

function exportsOf({ program, checker }: Project, path: string): ReadonlyMap<string, TypeSymbol> {
  // A name that does not resolve would be `any`, which is compatible with everything.
  const [error] = [...program.getSyntacticDiagnostics(path), ...program.getSemanticDiagnostics(path)];
  if (error !== undefined) throw new Error(`${path} does not compile: ${error.text}`);
  const file = program.getSourceFile(path);
  const module = file && checker.getSymbolAtLocation(file);
  if (module === undefined) throw new Error(`${path} is no module`);
  const resolve = (symbol: TypeSymbol) =>
    symbol.flags & SymbolFlags.Alias ? checker.getAliasedSymbol(symbol) : symbol;
  return new Map(checker.getExportsOfModule(module).map((symbol) => [symbol.name, resolve(symbol)]));
}

function comparePair(
  project: Project,
  releasedPath: string,
  presentPath: string,
  values: readonly string[],
): CompatibilityVerdict {
  const { checker } = project;
  const comparison = new TypeComparison(checker);
  const releasedExports = exportsOf(project, releasedPath);
  const presentExports = exportsOf(project, presentPath);
  const breaks = [...releasedExports].flatMap(([name, released]) => {
    const present = presentExports.get(name);
    const isValue = values.includes(name);
    const isType = (released.flags & SymbolFlags.Type) !== 0;
    if (present === undefined) return [`${name}: removed`];
    if (isValue && !(present.flags & SymbolFlags.Value)) return [`${name}: no longer a value`];
    if (isType && !(present.flags & SymbolFlags.Type)) return [`${name}: no longer a type`];
    const declaredTypeOf = (symbol: TypeSymbol) => checker.getDeclaredTypeOfSymbol(symbol);
    return [
      ...(isValue ? comparison.compareSymbols(released, present, 'toProgram') : []),
      ...(isType ? comparison.compareTypes(declaredTypeOf(released), declaredTypeOf(present), 'unknown') : []),
    ].map((breakText) => `${name}${breakText}`);
  });
  return { comparedExports: releasedExports.size, breaks };
}

/** One verdict for each pair. All pairs share one run of the compiler. */
export function compareDeclarations(pairs: readonly DeclarationPair[]): readonly CompatibilityVerdict[] {
  const directory = mkdtempSync(join(tmpdir(), 'ringraft-declarations-'));
  const api = new API({ cwd: directory });
  const write = (name: string, text: string): string => {
    writeFileSync(join(directory, name), text.replaceAll(/(from '\.\/\w+)\.c?js'/g, "$1.mjs'"));
    return join(directory, name);
  };
  try {
    for (const side of ['released', 'present']) mkdirSync(join(directory, side));
    const writtenPairs = pairs.map(({ released, present, values, name }, at) => ({
      released: write(`released/${name ?? at}.d.mts`, released),
      present: write(`present/${name ?? at}.d.mts`, present),
      values,
    }));
    const typeRoots = [join(packageRoot(), 'node_modules', '@types')];
    const compilerOptions = { strict: true, module: 'nodenext', lib: ['esnext'], types: ['node'], typeRoots };
    const config = write('tsconfig.json', JSON.stringify({ compilerOptions }));
    const project = api.createSnapshot({ openProjects: [config] }).getConfiguredProject(config) as Project;
    return writtenPairs.map(({ released, present, values }) => comparePair(project, released, present, values));
  } finally {
    api.close();
    rmSync(directory, { recursive: true });
  }
}
