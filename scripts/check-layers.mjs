#!/usr/bin/env node
// Who may import whom, and a few rules of tidiness. Checks src/ and tests/ and prints every breach; exit code 1 when
// there is one. It reads the sources: imports of types count, which are gone from compiled code.
import { readdirSync, readFileSync } from 'node:fs';
import { dirname, join, relative, sep } from 'node:path';
import { fileURLToPath } from 'node:url';

const root = join(dirname(fileURLToPath(import.meta.url)), '..');

/** Folder under src -> folders it may import, besides itself. */
export const allowed = {
  base: [],
  raft: ['base'],
  ring: ['base'],
  engine: ['base'],
  proto: ['base'],
  wire: ['base', 'proto', 'raft'],
  indexes: ['base'],
  operations: ['wire'],
  wal: ['base', 'raft'],
  'value-files': ['base', 'engine', 'wal'],
  transport: ['base', 'wire'],
  kv: ['base', 'engine', 'indexes', 'raft', 'ring', 'wire'],
  leaderless: ['base', 'kv', 'raft', 'ring', 'transport', 'wal', 'wire'],
  metrics: ['base', 'wire'],
  host: ['base', 'kv', 'leaderless', 'metrics', 'raft', 'ring', 'transport', 'wal', 'wire'],
  client: ['base', 'indexes', 'operations', 'ring', 'transport', 'wire'],
  requests: ['base', 'client', 'indexes', 'operations', 'proto', 'transport', 'wire'],
  watch: ['base', 'client', 'kv', 'leaderless', 'ring', 'transport', 'wire'],
  service: ['base', 'client', 'host', 'indexes', 'operations', 'transport', 'watch', 'wire'],
  jetstream: ['base', 'client', 'service', 'transport', 'wire'],
  kvm: ['base', 'wire'],
  meta: ['base', 'client', 'host', 'indexes', 'kv', 'ring', 'transport', 'wire'],
  config: ['base', 'text'],
  daemon: [
    'base',
    'config',
    'engine',
    'host',
    'kv',
    'meta',
    'metrics',
    'service',
    'text',
    'value-files',
    'wal',
    'wire',
  ],
  checker: ['base'],
  faults: ['base', 'config', 'transport', 'wal'],
  load: ['base'],
  storage: ['base'],
  mirror: ['base', 'client', 'management', 'requests', 'ring', 'transport', 'wire'],
  text: ['base'],
  terminal: ['base', 'text'],
  connection: ['base', 'client', 'config', 'requests', 'ring', 'transport'],
  security: ['base', 'operations'],
  locks: ['base', 'client', 'requests'],
  store: ['base', 'client', 'config', 'indexes', 'locks', 'management', 'requests', 'transport'],
  transfer: ['base', 'client', 'ring', 'terminal', 'text'],
  management: ['base', 'client', 'indexes', 'wire'],
  recovery: ['base', 'client', 'management', 'wire'],
  scaling: ['base', 'management', 'text', 'wire'],
  backup: ['base', 'client', 'management', 'ring', 'storage', 'transfer', 'wire'],
  health: ['base', 'client', 'wire'],
  layout: ['base', 'config', 'ring', 'terminal', 'text', 'wire'],
  localhost: ['base', 'client', 'config', 'faults', 'health', 'management', 'security', 'text', 'wire'],
  console: ['base', 'client', 'connection', 'health', 'management', 'text', 'wire'],
  cli: [
    ...[
      'backup',
      'base',
      'client',
      'config',
      'connection',
      'console',
      'faults',
      'health',
      'indexes',
      'layout',
      'load',
      'localhost',
      'locks',
      'management',
      'scaling',
      'metrics',
      'mirror',
    ],
    ...['operations', 'recovery', 'ring', 'security', 'storage', 'terminal', 'text', 'transfer', 'wire'],
  ],
  chaos: [
    ...['base', 'checker', 'client', 'connection', 'faults', 'localhost', 'ring', 'store', 'terminal', 'text', 'wire'],
  ],
  compare: ['base', 'client', 'connection', 'load', 'localhost', 'proto', 'terminal', 'text', 'transport'],
};

/**
 * Rooms: folders within a folder of src -> the rooms beside them that they may import, file by file. What lies beside the rooms puts
 * them together: it may import all of them, and none of them imports it.
 */
export const rooms = {
  console: {
    messages: [],
    pages: ['messages'],
  },
  cli: {
    frame: [],
    parts: ['frame'],
    bench: [],
    commands: ['bench', 'frame', 'parts', 'quickstart'],
    quickstart: ['parts'],
  },
  host: {
    groups: [],
    map: [],
    turn: ['groups'],
    transactions: ['groups', 'map'],
    bounds: ['groups', 'map'],
    operations: ['bounds', 'groups', 'map', 'transactions', 'turn'],
    replicas: ['groups', 'map', 'operations', 'turn'],
    leases: ['groups', 'map', 'operations', 'turn'],
    disks: ['groups', 'replicas', 'turn'],
    snapshots: ['disks', 'groups', 'map'],
    upkeep: ['groups', 'map'],
    digests: ['groups', 'map'],
    changes: ['groups', 'map', 'operations'],
    announcements: ['groups', 'map', 'turn'],
    backups: ['groups', 'map'],
    administration: ['backups', 'digests', 'disks', 'groups', 'leases', 'map', 'operations', 'replicas'],
  },
  leaderless: {
    values: [],
    copies: ['values'],
    nodes: ['copies', 'values'],
    requests: ['copies', 'nodes', 'values'],
    repair: ['copies', 'nodes', 'requests', 'values'],
    watching: ['copies', 'nodes', 'repair', 'values'],
  },
  kv: {
    records: [],
    sessions: ['records'],
    splits: ['changes', 'commands', 'indexes', 'records', 'sessions', 'shards'],
    eviction: [],
    values: ['eviction', 'indexes', 'records'],
    changes: ['records'],
    indexes: ['records'],
    leases: ['records'],
    shards: ['changes', 'indexes', 'leases', 'records', 'sessions', 'values'],
    commands: ['changes', 'indexes', 'leases', 'records', 'sessions', 'values', 'shards'],
    transactions: ['commands', 'leases', 'records', 'sessions', 'shards'],
    snapshots: ['indexes', 'records', 'sessions', 'values', 'shards'],
    digests: ['records', 'shards'],
    backups: ['changes', 'leases', 'records', 'shards'],
    upkeep: ['changes', 'eviction', 'indexes', 'records', 'values', 'shards'],
  },
};

/** Files that put the program together may import more. */
const roots = {
  'src/main.ts': Object.keys(allowed).filter((folder) => folder !== 'cli'),
  'src/index.ts': ['base', 'client', 'locks', 'store', 'transport'],
  'src/faults/main.ts': allowed.faults,
  'src/compare/bare/member.ts': ['base', 'engine', 'transport'],
  'src/compare/ringraft/other-build.ts': ['base', 'engine'],
  'src/chaos/main.ts': allowed.chaos,
};

/** What builds an adapter, and the files outside the adapter's own folder that may name it. Tests may, too. */
const builders = { connectNats: 'transport', openEngine: 'engine', nodeDisk: 'wal' };
const builderUsers =
  /^src\/(index|main|faults\/main|(connection|store)\/connect|compare\/(main|load-process|bare\/member))\.ts$/;

/** Packages that one file alone, or one file of each kind, may import. */
const oneDoor = {
  nats: 'src/transport/nats-client.ts',
  'level-rocksdb': 'src/engine/',
  'classic-level': 'src/engine/classic-engine.ts',
  snappy: 'src/value-files/compression.ts',
  '@aws-sdk/client-s3': 'src/storage/s3-sdk.ts',
  '@aws-sdk/credential-provider-node': 'src/storage/s3-sdk.ts',
  '@smithy/core': 'src/storage/s3-sdk.ts',
  yargs: 'src/cli/frame/yargs.ts',
  'string-width': 'src/terminal/table.ts',
  pino: 'src/daemon/logging.ts',
  'pino-pretty': 'src/daemon/logging.ts',
  'prom-client': 'src/metrics/metrics-text.ts',
  zod: ['src/config/', 'src/cli/bench/earlier-run.ts'],
  protobufjs: 'src/proto/',
  'nkeys.js': 'src/security/user-keys.ts',
  '@peculiar/x509': 'src/security/certificates.ts',
  'reflect-metadata': 'src/security/certificates.ts',
  'xxhash-wasm': 'src/ring/hash.ts',
  echarts: 'src/compare/charts.ts',
  preact: 'src/console/pages/',
  uplot: 'src/console/pages/',
};

const maxLines = 500;
const importPattern = /(?:^|\n)\s*(?:import|export)\s[^;]*?\bfrom\s+'([^']+)'|\bimport\(\s*'([^']+)'\s*\)/g;

/** Names brought in by an import or re-export of more than a type. */
const namesPattern = /(?:^|\n)\s*(?:import|export)\s+(?!type\b)[^;]*?\{([^}]*)\}\s*from/g;

const folderOf = (path) => (path.split('/').length > 2 ? path.split('/')[1] : '');

/** Of a file under src; undefined: it lies in none. */
const roomOf = (path) => (path.split('/').length > 3 ? path.split('/')[2] : undefined);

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
}

/** A seed that is given the time or the process id, or a generator that is started from one of them. */
const seedByChance =
  /(?:seed\w*\s*[=:]|seededRandom\()[^;\n]*?(?:Date\.now|new Date\(\)|performance\.now|process\.(?:hrtime|pid))/i;

/** Tests draw from the seed of tests/support/seed.ts. Measurements are no tests: they run by hand, and their figures vary anyway. */
function checkChance(path, text, say) {
  if (!path.startsWith('tests/') || path.startsWith('tests/measure/')) return;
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

const comparison = String.raw`\s+(?:[<>]=?|[=!]==)\s+`;
/** An expression that holds a feature level, perhaps with a default: `levelOf(map)`, `shard.featureLevel`, `(map.level ?? 1)`. */
const someLevel = String.raw`(?:levelOf\([^()]*\)|\b(?:level|formatVersion|\w*(?:feature|Feature|highest|marked)Level|directoryLevel\.current)\b)(?: \?\? \w+\))?`;
/** 0 is no level: it says that none is named. */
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

/** Code asks the feature gate. A level may still be compared with another one that varies, and with the newest. */
function checkFeatureGate(path, text, say) {
  if (path === 'src/base/feature-level.ts') return;
  const advice = 'ask supports(level, feature) of src/base';
  if (levelComparisons.some((pattern) => pattern.test(text)))
    say(`compares a feature level with a fixed one: ${advice}`);
  if (path.startsWith('src/') && levelConstant.test(text)) say(`keeps a feature level in a constant: ${advice}`);
}

const takesAnyNumber = /\b(?:Math\.(?:max|min)|(?:push|unshift|splice|fromCharCode|fromCodePoint))\(/g;

/** Whether a list becomes the arguments of such a call: some 100,000 items fill the stack. */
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
  const doors = [oneDoor[name] ?? []].flat();
  if (doors.length === 0 || doors.some((door) => path.startsWith(door))) return;
  say(`imports ${name}: not allowed, only ${doors.join(' and ')} may`);
}

/** The path from the root that a relative import means. */
function resolveImport(path, target) {
  const parts = path.split('/').slice(0, -1);
  for (const part of target.split('/')) {
    if (part === '..') parts.pop();
    else if (part !== '.') parts.push(part);
  }
  return parts;
}

/** `target`: another file of the same folder, as the parts of its path. */
function checkRooms(path, target, say, edges, plan) {
  const folder = folderOf(path);
  const rules = plan[folder];
  const room = roomOf(path);
  const targetRoom = roomOf(target.join('/'));
  if (rules === undefined || room === undefined || room === targetRoom) return;
  const may = rules[room] ?? [];
  if (targetRoom === undefined)
    say(`imports ${target.join('/')}: not allowed, it puts the rooms of src/${folder} together`);
  else if (!may.includes(targetRoom)) {
    say(`imports room ${targetRoom}: not allowed, ${room} may import only ${may.join(', ') || 'nothing'}`);
  }
  edges.set(`${folder}/${room}`, (edges.get(`${folder}/${room}`) ?? new Set()).add(`${folder}/${targetRoom}`));
}

function checkImports(path, text, say, edges, plan) {
  const folder = folderOf(path);
  if (plan[folder] !== undefined && roomOf(path) !== undefined && plan[folder][roomOf(path)] === undefined) {
    say(`src/${folder}/${roomOf(path)} has no rule about which rooms it may import`);
  }
  const may = roots[path] ?? allowed[folder];
  if (may === undefined) say(`src/${folder} has no rule about what it may import`);
  for (const [, from, dynamic] of text.matchAll(importPattern)) {
    const target = from ?? dynamic;
    if (!target.startsWith('.')) {
      checkPackage(path, target, say);
      continue;
    }
    const parts = resolveImport(path, target);
    const [top, targetFolder = '', ...rest] = parts;
    if (top !== 'src') say(`imports ${target}: not allowed, it is outside src`);
    if (top === 'src' && targetFolder === folder) checkRooms(path, parts, say, edges, plan);
    if (top !== 'src' || targetFolder === folder) continue;
    if (!may?.includes(targetFolder)) {
      const most = may?.join(', ') || 'nothing';
      say(`imports src/${targetFolder}: not allowed, src/${folder || 'main.ts'} may import only ${most}`);
    }
    if (rest.join('/') !== 'index.js') say(`reaches into src/${targetFolder} past its index.ts (${target})`);
    if (roots[path] === undefined) edges.set(folder, (edges.get(folder) ?? new Set()).add(targetFolder));
  }
  for (const [, names] of text.matchAll(namesPattern)) {
    for (const name of names.split(',').map((each) => each.trim().split(/\s/)[0])) {
      const home = builders[name];
      if (home === undefined || home === folder || builderUsers.test(path)) continue;
      say(`imports ${name}: not allowed, only the roots of a program build adapters`);
    }
  }
}

/** The breaches in `files` ({path, text}; paths from the root, with `/`). */
export function check(files, plan = rooms) {
  const breaches = [];
  const edges = new Map();
  for (const { path, text } of files) {
    const say = (what) => breaches.push(`${path}: ${what}`);
    untidy(path, text, say);
    checkChance(path, text, say);
    checkFeatureGate(path, text, say);
    if (!path.startsWith('src/')) continue;
    checkImports(path, text, say, edges, plan);
    if (spreadsIntoCall(text)) say('makes a list the arguments of a call: use highest, lowest or append of src/base');
  }
  for (const cycle of cycles(edges)) breaches.push(`src: a cycle of folders: ${cycle.join(' -> ')}`);
  return breaches;
}

/** Folders of src without the index.ts that others import. */
export function foldersWithoutIndex(files) {
  const paths = new Set(files.map(({ path }) => path));
  const folders = new Set(files.filter(({ path }) => path.startsWith('src/')).map(({ path }) => folderOf(path)));
  return [...folders].filter((folder) => folder !== '' && !paths.has(`src/${folder}/index.ts`));
}

function cycles(edges) {
  const found = [];
  const done = new Set();
  const visit = (folder, trail) => {
    if (trail.includes(folder)) found.push([...trail.slice(trail.indexOf(folder)), folder]);
    else if (!done.has(folder)) {
      for (const next of edges.get(folder) ?? []) visit(next, [...trail, folder]);
      done.add(folder);
    }
  };
  for (const folder of edges.keys()) visit(folder, []);
  return found;
}

function* sources(directory) {
  for (const entry of readdirSync(directory, { withFileTypes: true })) {
    const path = join(directory, entry.name);
    if (entry.isDirectory() && entry.name !== 'generated') yield* sources(path);
    else if (/\.tsx?$/.test(entry.name)) yield path;
  }
}

/** All of src/ and tests/, as `check` wants it. */
export const readTree = () =>
  [...sources(join(root, 'src')), ...sources(join(root, 'tests'))].map((path) => ({
    path: relative(root, path).split(sep).join('/'),
    text: readFileSync(path, 'utf8'),
  }));

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  const files = readTree();
  const missing = foldersWithoutIndex(files).map((folder) => `src/${folder}: has no index.ts`);
  const breaches = [...check(files), ...missing];
  for (const breach of breaches) console.error(breach);
  console.log(`layering: ${files.length} files, ${breaches.length} breaches`);
  process.exitCode = breaches.length === 0 ? 0 : 1;
}
