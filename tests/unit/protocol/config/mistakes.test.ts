/** Goal: all errors of a configuration are reported at once, each with its path and an actionable message. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from '#ava';
import { closestName, isRingraftError } from '../../../../src/base/index.js';
import { type ConfigProblem, loadClientConfig, loadConfig } from '../../../../src/protocol/config/index.js';

const directory = mkdtempSync(join(tmpdir(), 'ringraft-config-'));
test.after.always(() => rmSync(directory, { recursive: true, force: true }));
let files = 0;

function problemsIn(text: string): readonly string[] {
  const path = join(directory, `${files++}.json`);
  writeFileSync(path, text);
  try {
    loadConfig(path);
  } catch (error) {
    if (!isRingraftError(error, 'CONFIG')) throw error;
    const problems = error.fields.problems as readonly ConfigProblem[];
    for (const { path: at, message } of problems) if (!error.message.includes(`  ${at}: ${message}`)) throw error;
    return problems.map(({ path: at, message }) => `${at}: ${message}`);
  }
  return [];
}

const nodes = [{ id: 'n1' }, { id: 'n2' }, { id: 'n3' }];
const good = { cluster: 'c', nodes };
const problems = (changes: object): readonly string[] => problemsIn(JSON.stringify({ ...good, ...changes }));

test('the minimal configuration is valid', (t) => {
  t.deepEqual(problems({}), []);
});

test("a client's file needs neither nodes nor replication, and a node refuses it", (t) => {
  const path = join(directory, 'client.json');
  for (const config of [{ cluster: 'c' }, { cluster: 'c', nodes: [{ id: 'n1' }] }]) {
    writeFileSync(path, JSON.stringify(config));
    t.is(loadClientConfig(path).cluster, 'c');
  }
  writeFileSync(path, JSON.stringify({ cluster: 'c', nat: {} }));
  t.throws(() => loadClientConfig(path), { code: 'CONFIG' });
  t.deepEqual(problems({ nodes: undefined }), [
    'nodes: must list the founding nodes, because a file without them is only for clients; it is missing',
  ]);
});

test('several errors are reported together', (t) => {
  t.deepEqual(
    problems({ cluster: 'Not A Token', shards: 0, replication: 2, engine: { type: 'mysql' }, nodes: [{ zone: 'a' }] }),
    [
      'cluster: must be up to 63 lower-case letters, digits, - and _, starting with a letter or digit; found "Not A Token"',
      'shards: Too small: expected number to be >=1; found 0',
      'replication: expected one of 1|3|5; found 2',
      'nodes[0].id: expected string; it is missing',
      'engine.type: expected one of "rocksdb"|"classic-level"; found "mysql"',
    ],
  );
});

test('an unknown setting is named, with a suggestion', (t) => {
  t.deepEqual(
    problems({ shard: 4, raft: { leaseMS: 100 }, nodes: [{ id: 'n1', wieght: 2 }, { id: 'n2' }, { id: 'n3' }] }),
    [
      'nodes[0].wieght: unknown setting; did you mean weight?',
      'raft.leaseMS: unknown setting; did you mean leaseMs?',
      'shard: unknown setting; did you mean shards?',
    ],
  );
  t.deepEqual(problems({ colour: 'blue' }), ['colour: unknown setting']);
});

test('errors that involve several fields are found', (t) => {
  t.deepEqual(problems({ replication: 5 }), ['replication: must not exceed the number of nodes, which is 3; found 5']);
  t.deepEqual(problems({ nodes: [...nodes, { id: 'n1' }] }), ['nodes[3].id: "n1" is used twice; found "n1"']);
  const buckets = [
    { name: 'a', id: 1 },
    { name: 'a', id: 1 },
  ];
  t.deepEqual(problems({ buckets }), [
    'buckets[1].name: "a" is used twice; found "a"',
    'buckets[1].id: 1 is used twice; found 1',
  ]);
  t.deepEqual(problems({ raft: { leaseMs: 200, heartbeatIntervalMs: 150, electionTimeoutMs: 250 } }), [
    'raft.leaseMs: must be less than voteHoldMs, by the tolerated clock drift; found 200',
    'raft.heartbeatIntervalMs: must be at most half of voteHoldMs; found 150',
    'raft.electionTimeoutMs: must be at least twice voteHoldMs; found 250',
  ]);
});

test('a bucket that mixes leaderless and Raft settings is refused with the conflict', (t) => {
  const of = (...buckets: readonly object[]) =>
    problems({ buckets: buckets.map((bucket, at) => ({ name: `b${at}`, id: at + 1, ...bucket })) });
  const mode = 'leaderless';
  t.deepEqual(of({ mode }, { mode, merge: 'map', writeQuorum: 3, readQuorum: 1, strict: true }), []);
  t.deepEqual(of({ merge: 'set' }, { mode: 'available', strict: false }), [
    'buckets[0].merge: applies only to buckets with "mode": "leaderless"; found "set"',
    'buckets[1].strict: applies only to buckets with "mode": "leaderless"; found false',
  ]);
  t.deepEqual(of({ mode, defaultLevel: 'quorum', readQuorum: 4 }), [
    'buckets[0].defaultLevel: cannot be set on a leaderless bucket; set readQuorum instead; found "quorum"',
    'buckets[0].readQuorum: must be at most the replication factor, 3; found 4',
  ]);
});

test('invalid JSON is reported with line and column', (t) => {
  const cases: readonly (readonly [string, number, number])[] = [
    ['{\n  "cluster": "c",\n  "nodes": [,]\n}', 3, 13],
    ['{\n  "cluster": "c"\n', 3, 1],
    ['', 1, 1],
    ['{"a": 1,}', 1, 9],
    ['{"a": [1, 2,]}', 1, 13],
    ['{"a" 1}', 1, 6],
    ["{'a': 1}", 1, 2],
    ['{"a": 01}', 1, 8],
    ['{"a": 1}\n}', 2, 1],
    ['{"a": "x\ny"}', 1, 7],
    ['{\n  // no comments\n}', 2, 3],
    ['{"a": tru}', 1, 7],
    [`{"a": "${'long '.repeat(50)}",\n "b" }`, 2, 6],
  ];
  for (const [text, line, column] of cases) {
    const [problem = '', ...others] = problemsIn(text);
    t.regex(problem, new RegExp(`^line ${line}, column ${column}: invalid JSON: [^\n]+$`), text);
    t.deepEqual(others, []);
  }
});

test('a file that is missing, or is not an object, is reported', (t) => {
  for (const text of ['[]', 'null', '7', '"x"']) t.deepEqual(problemsIn(text), ['(the file): must be a JSON object']);
  t.throws(() => loadConfig(join(directory, 'none.json')), { message: /cannot read the configuration .*none.json/ });
});

test('suggestions are close words only', (t) => {
  t.is(closestName('sherds', ['shards', 'nodes']), 'shards');
  t.is(closestName('ndoes', ['shards', 'nodes']), 'nodes');
  t.is(closestName('xyzzy', ['shards', 'nodes']), undefined);
  t.is(closestName('x', []), undefined);
});
