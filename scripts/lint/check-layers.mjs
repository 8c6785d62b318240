#!/usr/bin/env node
// Checks the import rules between layers, and a few tidiness rules, in src/ and tests/. It prints every violation and
// exits with code 1 if there is one. It reads the sources, so type-only imports count too. The tables of permitted
// imports are in layer-rules.mjs.
import { readdirSync, readFileSync } from 'node:fs';
import { dirname, join, relative, sep } from 'node:path';
import { fileURLToPath } from 'node:url';
import { allowed, areas, packageUsers, roots } from './layer-rules.mjs';
import { checkOldReleases } from './old-releases.mjs';

const root = join(dirname(fileURLToPath(import.meta.url)), '..', '..');

/** Biome limits the length of a function. This limit only catches a file that has gathered several jobs. */
const maxLines = 800;
const importPattern = /(?:^|\n)\s*(?:import|export)\s[^;]*?\bfrom\s+'([^']+)'|\bimport\(\s*'([^']+)'\s*\)/g;

/** The module of a file under src. It is empty for a composition root directly in src or in an area that has modules. */
function folderOf(path) {
  const [area = '', name] = path.split('/').slice(1, -1);
  // An area that is itself a module, such as raft, may have subfolders that are not modules.
  if (name !== undefined && (`${area}/${name}` in allowed || !(area in allowed))) return `${area}/${name}`;
  return area in areas && !(area in allowed) ? '' : area;
}

const areaOf = (folder) => folder.split('/')[0];

function untidy(path, text, say) {
  const name = path.split('/').at(-1);
  if (!/^[a-z0-9]+(-[a-z0-9]+)*(\.d|\.test)?\.tsx?$/.test(name)) say('file names are kebab-case');
  if (text.split('\n').length > maxLines) say(`has more than ${maxLines} lines`);
  // "as any client would" is prose, not a cast.
  if (/\bas any\b(?! (?!as\b)[a-zA-Z])|@ts-ignore|@ts-nocheck|\bTODO\b|\bFIXME\b/.test(text)) {
    say('holds `as any`, a silenced type, a TODO or a FIXME');
  }
  if (/\btest\w*(\.\w+)*\.only\(|\bonly: true\b/.test(text)) say('runs one test alone (.only)');
  if (name.endsWith('.test.ts') && /^import test\b.* from 'ava'/m.test(text)) {
    say("imports ava directly, which a suite cannot share: import test from '#ava'");
  }
  if (name.endsWith('.test.ts') && /^import t\b.* from 'tap'/m.test(text)) {
    say("imports tap directly, which a worker cannot share: import t from '#tap'");
  }
}

/** Matches a seed, or a seeded generator, that is initialized from the time or the process id. */
const seedByChance =
  /(?:seed\w*\s*[=:]|seededRandom\()[^;\n]*?(?:Date\.now|new Date\(\)|performance\.now|process\.(?:hrtime|pid))/i;

/**
 * Tests must derive their randomness from tests/support/seed.ts. Measurements and chaos runs are exempt: they
 * are programs with a `--seed` of their own, and their results vary anyway.
 */
function checkChance(path, text, say) {
  if (!path.startsWith('tests/') || /^tests\/harness\/(benchmarks|chaos|checker|measure)\//.test(path)) return;
  const imports = [...text.matchAll(importPattern)].map(([, from, dynamic]) => from ?? dynamic);
  if (imports.includes('fast-check') && path !== 'tests/support/fast-check.ts') {
    say('imports fast-check without a seed: import fc from tests/support/fast-check.ts');
  }
  if (/\bMath\.random\b/.test(text)) say('draws from Math.random: use seededRandom(testSeed)');
  if (seedByChance.test(text)) say('makes a seed from the clock or the process id: use testSeed');
  if (/\benv\.\w*SEED\b/.test(text) && path !== 'tests/support/seed.ts') {
    say('reads a seed from the environment: use testSeed');
  }
}

/** A checker that shared code with the product would share its bugs too. */
function checkCheckerImports(path, text, say) {
  if (!path.startsWith('tests/harness/checker/')) return;
  for (const [, from, dynamic] of text.matchAll(importPattern)) {
    const target = resolveImport(path, from ?? dynamic).join('/');
    if (/^src\/(?!base\/)/.test(target)) say(`imports ${target}: not allowed, the checker may import only src/base`);
  }
}

const comparison = String.raw`\s+(?:[<>]=?|[=!]==)\s+`;
/** An expression that holds a feature level, perhaps with a default: `levelOf(map)`, `shard.featureLevel`, `(map.level ?? 1)`. */
const someLevel = String.raw`(?:levelOf\([^()]*\)|\b(?:level|formatVersion|\w*(?:feature|Feature|highest|marked)Level|directoryLevel\.current)\b)(?: \?\? \w+\))?`;
/** 0 is not a level. It means that no level is set. */
const levelNumber = String.raw`[1-9]\d*\b`;
const fromTable = String.raw`(?:levelFor\([^()]*\)|featureLevels(?:\.\w+|\[[^\]]*\]))(?: [-+] \d+)?`;
const levelComparisons = [
  `${someLevel}${comparison}${levelNumber}`,
  String.raw`\b${levelNumber}${comparison}[\w.?]*${someLevel}`,
  `${fromTable}${comparison}`,
  `${comparison}${fromTable}`,
  `(?<!formatVersion)${comparison}firstFeatureLevel`,
].map((pattern) => new RegExp(pattern));
const levelConstant =
  /\bconst (?:\w+Level|level(?:Of|With|For)\w+) = \d+;|\bconst \w+ = (?:levelFor\(|featureLevels\b)/;

/** Code must use the feature gate. It may still compare a level with another variable level, or with the newest. */
function checkFeatureGate(path, text, say) {
  if (path === 'src/base/feature-level.ts') return;
  const advice = 'ask supports(level, feature) of src/base';
  if (levelComparisons.some((pattern) => pattern.test(text)))
    say(`compares a feature level with a fixed one: ${advice}`);
  if (path.startsWith('src/') && levelConstant.test(text)) say(`keeps a feature level in a constant: ${advice}`);
}

const takesAnyNumber = /\b(?:Math\.(?:max|min)|(?:push|unshift|splice|fromCharCode|fromCodePoint))\(/g;

/** Whether a list is spread into the arguments of such a call. About 100,000 items overflow the stack. */
function spreadsIntoCall(text) {
  for (const { index, 0: call } of text.matchAll(takesAnyNumber)) {
    let depth = 1;
    for (let at = index + call.length; depth > 0 && at < text.length; at++) {
      if ('([{'.includes(text[at])) depth++;
      else if (')]}'.includes(text[at])) depth--;
      else if (depth === 1 && text.startsWith('...', at)) return true;
    }
  }
  return false;
}

function checkPackage(path, target, say) {
  const name = target
    .split('/')
    .slice(0, target.startsWith('@') ? 2 : 1)
    .join('/');
  const users = packageUsers[name];
  if (users === undefined || users.includes(folderOf(path))) return;
  say(`imports ${name}: not allowed, only ${users.map((user) => `src/${user}`).join(' and ')} may`);
}

/** Resolves a relative import to path segments from the repository root. */
function resolveImport(path, target) {
  const parts = path.split('/').slice(0, -1);
  for (const part of target.split('/')) {
    if (part === '..') parts.pop();
    else if (part !== '.') parts.push(part);
  }
  return parts;
}

function checkImports(path, text, say, edges) {
  const folder = folderOf(path);
  const isRoot = dirname(path) in roots;
  const may = isRoot ? roots[dirname(path)] : allowed[folder];
  if (may === undefined) say(`src/${folder} has no rule about what it may import`);
  for (const [, from, dynamic] of text.matchAll(importPattern)) {
    const target = from ?? dynamic;
    if (!target.startsWith('.')) {
      checkPackage(path, target, say);
      continue;
    }
    const parts = resolveImport(path, target);
    const [top] = parts;
    const targetFolder = folderOf(parts.join('/'));
    if (top !== 'src') say(`imports ${target}: not allowed, it is outside src`);
    if (top !== 'src' || targetFolder === folder) continue;
    if (!may?.includes(targetFolder)) {
      const most = may?.join(', ') || 'nothing';
      say(
        `imports src/${targetFolder}: not allowed, ${folder === '' ? path : `src/${folder}`} may import only ${most}`,
      );
    }
    const [area, targetArea] = [areaOf(folder), areaOf(targetFolder)];
    if (area !== targetArea && areas[area]?.includes(targetArea) === false)
      say(`imports area ${targetArea}: not allowed, area ${area} lies below or beside it`);
    if (parts.join('/') !== `src/${targetFolder}/index.js`)
      say(`reaches into src/${targetFolder} past its index.ts (${target})`);
    if (!isRoot) edges.set(folder, (edges.get(folder) ?? new Set()).add(targetFolder));
  }
}

/** Returns the violations in `files`. Each file is {path, text}, with a `/`-separated path from the repository root. */
export function check(files) {
  const breaches = [];
  const edges = new Map();
  for (const { path, text } of files) {
    const say = (what) => breaches.push(`${path}: ${what}`);
    untidy(path, text, say);
    checkChance(path, text, say);
    checkCheckerImports(path, text, say);
    checkFeatureGate(path, text, say);
    checkOldReleases(path, text, say);
    if (!path.startsWith('src/')) continue;
    checkImports(path, text, say, edges);
    if (spreadsIntoCall(text)) say('makes a list the arguments of a call: use highest, lowest or append of src/base');
  }
  for (const cycle of cycles(edges)) breaches.push(`src: a cycle of folders: ${cycle.join(' -> ')}`);
  return [...breaches, ...fileCycles(files)];
}

const bareImportPattern = /^import '([^']+)'/gm;

/** The cycles of files that import or re-export each other. In src, even imports of types or of the file itself count. */
function fileCycles(files) {
  const pathOf = new Map(files.map(({ path }) => [path.replace(/\.tsx?$/, '.js'), path]));
  const edges = new Map();
  for (const { path, text } of files) {
    const imported = new Set();
    for (const [statement, from, dynamic] of [...text.matchAll(importPattern), ...text.matchAll(bareImportPattern)]) {
      const target = from ?? dynamic;
      const file = target.startsWith('.') ? pathOf.get(resolveImport(path, target).join('/')) : undefined;
      const isHarmless = file === path || /^\s*(?:import|export) type\b/.test(statement);
      if (file !== undefined && (path.startsWith('src/') || !isHarmless)) imported.add(file);
    }
    edges.set(path, imported);
  }
  return cycles(edges).map((cycle) => `${areaOf(cycle[0])}: a cycle of files: ${cycle.join(' -> ')}`);
}

/** The modules of src that lack the index.ts through which other modules import them. */
export function foldersWithoutIndex(files) {
  const paths = new Set(files.map(({ path }) => path));
  const folders = new Set(files.filter(({ path }) => path.startsWith('src/')).map(({ path }) => folderOf(path)));
  return [...folders].filter((folder) => folder !== '' && !paths.has(`src/${folder}/index.ts`));
}

function cycles(edges) {
  const found = [];
  const done = new Set();
  const visit = (vertex, trail) => {
    if (trail.includes(vertex)) found.push([...trail.slice(trail.indexOf(vertex)), vertex]);
    else if (!done.has(vertex)) {
      for (const next of edges.get(vertex) ?? []) visit(next, [...trail, vertex]);
      done.add(vertex);
    }
  };
  for (const vertex of edges.keys()) visit(vertex, []);
  return found;
}

function* sources(directory) {
  for (const entry of readdirSync(directory, { withFileTypes: true })) {
    const path = join(directory, entry.name);
    if (entry.isDirectory() && !['generated', 'dist', 'node_modules'].includes(entry.name)) yield* sources(path);
    else if (/\.(tsx?|mjs)$/.test(entry.name)) yield path;
  }
}

/** Reads the sources in these directories, in the form that `check` takes. */
export const readTree = (directories = ['src', 'tests']) =>
  directories
    .flatMap((directory) => [...sources(join(root, directory))])
    .map((path) => ({
      path: relative(root, path).split(sep).join('/'),
      text: readFileSync(path, 'utf8'),
    }));

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  const files = readTree();
  const missing = foldersWithoutIndex(files).map((folder) => `src/${folder}: has no index.ts`);
  const breaches = [...check(files), ...missing, ...fileCycles(readTree(['scripts', 'docs/examples']))];
  for (const breach of breaches) console.error(breach);
  console.log(`layering: ${files.length} files, ${breaches.length} breaches`);
  process.exitCode = breaches.length === 0 ? 0 : 1;
}
