#!/usr/bin/env node
// Checks the import rules between layers, and a few tidiness rules, in src/ and tests/. It prints every violation and
// exits with code 1 if there is one. It reads the sources, so type-only imports count too.
import { readdirSync, readFileSync } from 'node:fs';
import { dirname, join, relative, sep } from 'node:path';
import { fileURLToPath } from 'node:url';

const root = join(dirname(fileURLToPath(import.meta.url)), '..');

/** Area of src -> the areas that its modules may import, besides their own. */
export const areas = {
  base: [],
  raft: ['base'],
  protocol: ['base', 'raft'],
  storage: ['base', 'raft', 'protocol'],
  client: ['base', 'protocol'],
  node: ['base', 'raft', 'protocol', 'storage', 'client'],
  tools: ['base', 'protocol', 'client'],
  harness: ['base', 'raft', 'protocol', 'storage', 'client', 'node', 'tools'],
};

/** Module (its folder under src) -> the modules that it may import. */
export const allowed = {
  base: [],
  'base/text': ['base'],
  raft: ['base'],
  'protocol/ring': ['base'],
  'protocol/proto': ['base'],
  'protocol/wire': ['base', 'protocol/proto', 'raft'],
  'protocol/indexes': ['base'],
  'protocol/operations': ['protocol/wire'],
  'protocol/transport': ['base', 'protocol/wire'],
  'protocol/metrics': ['base', 'protocol/wire'],
  'protocol/config': ['base', 'base/text'],
  'protocol/node-faults': ['base'],
  'storage/engine': ['base'],
  'storage/wal': ['base', 'raft'],
  'storage/value-files': ['base', 'storage/engine', 'storage/wal'],
  'storage/state-machine': ['base', 'protocol/indexes', 'protocol/ring', 'protocol/wire', 'raft', 'storage/engine'],
  'client/direct': [
    'base',
    'protocol/indexes',
    'protocol/operations',
    'protocol/ring',
    'protocol/transport',
    'protocol/wire',
  ],
  'client/api': [
    'base',
    'client/direct',
    'protocol/indexes',
    'protocol/operations',
    'protocol/proto',
    'protocol/transport',
    'protocol/wire',
  ],
  'client/nats-kv': ['base', 'protocol/wire'],
  'client/mirror': [
    'base',
    'client/admin',
    'client/api',
    'client/direct',
    'protocol/ring',
    'protocol/transport',
    'protocol/wire',
  ],
  'client/connection': [
    'base',
    'client/api',
    'client/direct',
    'protocol/config',
    'protocol/ring',
    'protocol/transport',
  ],
  'client/locks': ['base', 'client/api', 'client/direct'],
  'client/sdk': [
    'base',
    'client/admin',
    'client/api',
    'client/direct',
    'client/locks',
    'protocol/config',
    'protocol/indexes',
    'protocol/transport',
  ],
  'client/admin': ['base', 'client/direct', 'protocol/indexes', 'protocol/wire'],
  'node/leaderless': [
    'base',
    'protocol/ring',
    'protocol/transport',
    'protocol/wire',
    'raft',
    'storage/state-machine',
    'storage/wal',
  ],
  'node/multiraft': [
    'base',
    'node/leaderless',
    'protocol/metrics',
    'protocol/ring',
    'protocol/transport',
    'protocol/wire',
    'raft',
    'storage/state-machine',
    'storage/wal',
  ],
  'node/watch': [
    'base',
    'client/direct',
    'node/leaderless',
    'protocol/ring',
    'protocol/transport',
    'protocol/wire',
    'storage/state-machine',
  ],
  'node/api': [
    'base',
    'client/direct',
    'node/multiraft',
    'node/watch',
    'protocol/indexes',
    'protocol/operations',
    'protocol/transport',
    'protocol/wire',
  ],
  'node/jetstream-api': ['base', 'client/direct', 'node/api', 'protocol/transport', 'protocol/wire'],
  'node/cluster': [
    'base',
    'client/direct',
    'node/multiraft',
    'protocol/indexes',
    'protocol/ring',
    'protocol/transport',
    'protocol/wire',
    'storage/state-machine',
  ],
  'node/daemon': [
    'base',
    'base/text',
    'node/api',
    'node/cluster',
    'node/multiraft',
    'protocol/config',
    'protocol/metrics',
    'protocol/wire',
    'storage/engine',
    'storage/state-machine',
    'storage/value-files',
    'storage/wal',
  ],
  'node/faults': ['base', 'protocol/node-faults', 'storage/wal'],
  'tools/faults': ['base', 'protocol/config', 'protocol/node-faults', 'protocol/transport'],
  'tools/load-generator': ['base'],
  'tools/backup-targets': ['base'],
  'tools/terminal': ['base', 'base/text'],
  'tools/security': ['base', 'protocol/operations'],
  'tools/import-export': ['base', 'base/text', 'client/direct', 'protocol/ring', 'tools/terminal'],
  'tools/recovery': ['base', 'client/admin', 'client/direct', 'protocol/wire'],
  'tools/autoscale': ['base', 'base/text', 'client/admin', 'protocol/wire'],
  'tools/backup': [
    'base',
    'client/admin',
    'client/direct',
    'protocol/ring',
    'protocol/wire',
    'tools/backup-targets',
    'tools/import-export',
  ],
  'tools/health': ['base', 'client/direct', 'protocol/wire'],
  'tools/ring-view': ['base', 'base/text', 'protocol/config', 'protocol/ring', 'protocol/wire', 'tools/terminal'],
  'tools/local-cluster': [
    'base',
    'base/text',
    'client/admin',
    'client/direct',
    'protocol/config',
    'protocol/node-faults',
    'protocol/wire',
    'tools/faults',
    'tools/health',
    'tools/security',
  ],
  'tools/console': [
    'base',
    'base/text',
    'client/admin',
    'client/connection',
    'client/direct',
    'protocol/wire',
    'tools/health',
  ],
  'tools/cli': [
    'base',
    'base/text',
    'client/admin',
    'client/connection',
    'client/direct',
    'client/locks',
    'client/mirror',
    'protocol/config',
    'protocol/indexes',
    'protocol/metrics',
    'protocol/operations',
    'protocol/ring',
    'protocol/wire',
    'tools/autoscale',
    'tools/backup',
    'tools/backup-targets',
    'tools/console',
    'tools/faults',
    'tools/health',
    'tools/import-export',
    'tools/load-generator',
    'tools/local-cluster',
    'tools/recovery',
    'tools/ring-view',
    'tools/security',
    'tools/terminal',
  ],
  'harness/checker': ['base'],
  'harness/chaos': [
    'base',
    'base/text',
    'client/connection',
    'client/direct',
    'client/sdk',
    'harness/checker',
    'protocol/ring',
    'protocol/wire',
    'tools/faults',
    'tools/local-cluster',
    'tools/terminal',
  ],
  'harness/benchmarks': [
    'base',
    'base/text',
    'client/connection',
    'client/direct',
    'protocol/proto',
    'protocol/transport',
    'tools/load-generator',
    'tools/local-cluster',
    'tools/terminal',
  ],
};

/**
 * Rooms are the submodules (subfolders) of a module. Module -> room -> the sibling rooms whose files it may import. The
 * files directly in the module compose the rooms: they may import every room, and no room may import them.
 */
export const rooms = {
  'tools/console': {
    messages: [],
    pages: ['messages'],
  },
  'tools/cli': {
    frame: [],
    parts: ['frame'],
    bench: [],
    commands: ['bench', 'frame', 'parts', 'quickstart'],
    quickstart: ['parts'],
  },
  'node/multiraft': {
    groups: [],
    map: [],
    'event-loop': ['groups'],
    transactions: ['groups', 'map'],
    quotas: ['groups', 'map'],
    operations: ['quotas', 'groups', 'map', 'transactions', 'event-loop'],
    replicas: ['groups', 'map', 'operations', 'event-loop'],
    leases: ['groups', 'map', 'operations', 'event-loop'],
    disks: ['groups', 'replicas', 'event-loop'],
    snapshots: ['disks', 'groups', 'map'],
    maintenance: ['groups', 'map'],
    digests: ['groups', 'map'],
    changes: ['groups', 'map', 'operations'],
    announcements: ['groups', 'map', 'event-loop'],
    backups: ['groups', 'map'],
    administration: ['backups', 'digests', 'disks', 'groups', 'leases', 'map', 'operations', 'replicas'],
  },
  'node/leaderless': {
    crdt: [],
    replicas: ['crdt'],
    nodes: ['replicas', 'crdt'],
    coordinator: ['replicas', 'nodes', 'crdt'],
    'anti-entropy': ['replicas', 'nodes', 'coordinator', 'crdt'],
    watching: ['replicas', 'nodes', 'anti-entropy', 'crdt'],
  },
  'storage/state-machine': {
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
    maintenance: ['changes', 'eviction', 'indexes', 'records', 'values', 'shards'],
  },
};

const nodeModules = Object.keys(allowed).filter((folder) => !/^(tools|harness)\//.test(folder));

/** Composition roots, which assemble a program, and the modules that each may import. */
const roots = {
  'src/node/main.ts': nodeModules,
  'src/node/serve.ts': nodeModules,
  'src/index.ts': ['base', 'client/direct', 'client/locks', 'client/sdk', 'protocol/transport'],
  'src/tools/faults/main.ts': allowed['tools/faults'],
  'src/harness/benchmarks/bare/member.ts': ['base', 'storage/engine', 'protocol/transport'],
  'src/harness/benchmarks/ringraft/other-build.ts': ['base', 'storage/engine'],
  'src/harness/chaos/main.ts': allowed['harness/chaos'],
};

/**
 * The adapter factories with their modules, and the only files outside those modules that may import them. Tests may
 * too.
 */
const builders = { connectNats: 'protocol/transport', openEngine: 'storage/engine', nodeDisk: 'storage/wal' };
const builderUsers =
  /^src\/(index|node\/main|tools\/faults\/main|client\/(connection|sdk)\/connect|harness\/benchmarks\/(main|load-process|bare\/member))\.ts$/;

/** Package -> the only files or folders that may import it. */
const oneDoor = {
  nats: 'src/protocol/transport/nats-client.ts',
  'level-rocksdb': 'src/storage/engine/',
  'classic-level': 'src/storage/engine/classic-engine.ts',
  snappy: 'src/storage/value-files/compression.ts',
  '@aws-sdk/client-s3': 'src/tools/backup-targets/s3-sdk.ts',
  '@aws-sdk/credential-provider-node': 'src/tools/backup-targets/s3-sdk.ts',
  '@smithy/core': 'src/tools/backup-targets/s3-sdk.ts',
  yargs: 'src/tools/cli/frame/yargs.ts',
  'string-width': 'src/tools/terminal/table.ts',
  pino: 'src/node/daemon/logging.ts',
  'pino-pretty': 'src/node/daemon/logging.ts',
  'prom-client': 'src/protocol/metrics/metrics-text.ts',
  zod: ['src/protocol/config/', 'src/tools/cli/bench/earlier-run.ts'],
  protobufjs: 'src/protocol/proto/',
  'nkeys.js': 'src/tools/security/user-keys.ts',
  '@peculiar/x509': 'src/tools/security/certificates.ts',
  'reflect-metadata': 'src/tools/security/certificates.ts',
  'xxhash-wasm': 'src/protocol/ring/hash.ts',
  echarts: 'src/harness/benchmarks/charts.ts',
  preact: 'src/tools/console/pages/',
  uplot: 'src/tools/console/pages/',
};

const maxLines = 500;
const importPattern = /(?:^|\n)\s*(?:import|export)\s[^;]*?\bfrom\s+'([^']+)'|\bimport\(\s*'([^']+)'\s*\)/g;

/** Matches the names in an import or re-export that is not type-only. */
const namesPattern = /(?:^|\n)\s*(?:import|export)\s+(?!type\b)[^;]*?\{([^}]*)\}\s*from/g;

/**
 * The module of a file under src. It is empty for a composition root directly in src or in an area that has modules.
 */
function folderOf(path) {
  const [area = '', name] = path.split('/').slice(1, -1);
  if (name !== undefined) return `${area}/${name}`;
  return area in areas && !(area in allowed) ? '' : area;
}

/** The room (subfolder of its module) that contains a file, if any. */
const roomOf = (path) => (path.split('/').length > 4 ? path.split('/')[3] : undefined);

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
}

/** Matches a seed, or a seeded generator, that is initialized from the time or the process id. */
const seedByChance =
  /(?:seed\w*\s*[=:]|seededRandom\()[^;\n]*?(?:Date\.now|new Date\(\)|performance\.now|process\.(?:hrtime|pid))/i;

/**
 * Tests must derive their randomness from tests/support/seed.ts. Measurements are exempt: they are run by hand, and
 * their results vary anyway.
 */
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
  const doors = [oneDoor[name] ?? []].flat();
  if (doors.length === 0 || doors.some((door) => path.startsWith(door))) return;
  say(`imports ${name}: not allowed, only ${doors.join(' and ')} may`);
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

/** Checks an import within one module. `target` is the imported file, as path segments. */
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
    const [top] = parts;
    const targetFolder = folderOf(parts.join('/'));
    if (top !== 'src') say(`imports ${target}: not allowed, it is outside src`);
    if (top === 'src' && targetFolder === folder) checkRooms(path, parts, say, edges, plan);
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

/** Returns the violations in `files`. Each file is {path, text}, with a `/`-separated path from the repository root. */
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

/** The modules of src that lack the index.ts through which other modules import them. */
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

/** Reads all of src/ and tests/ in the form that `check` takes. */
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
