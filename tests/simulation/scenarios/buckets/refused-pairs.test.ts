/** Goal: the table of refused pairs in tests/support/limits/internal-limits.md is true. Method: each pair that one cluster can show is tried, and compared with its row. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import test from '#ava';
import { packageRoot } from '../../../../src/base/index.js';
import type { BucketAdminCommand, RequestedBucketSettings } from '../../../../src/protocol/wire/index.js';
import { createUniqueIndex, runBucketCommand } from '../../../../src/router/admin-tasks/index.js';
import type { MirroredBucket } from '../../../../src/router/mirror/index.js';
import { createMirror, refuseLeaderlessResync } from '../../../../src/tools/mirror/index.js';
import { clusterScenario } from '../cluster-scenario.js';

/**
 * Tested, in this order, by `robustness/cluster/mirrors.test.ts` (three pairs), the tests of `ringraft/kv`,
 * `robustness/recovery/salvage.test.ts` and `unit/tools/backup/damage.test.ts`.
 */
const testedElsewhere = [
  'leaderless bucket + third site',
  'mirror + itself, or a cycle',
  'mirror with leaders + leaderless source',
  'leaderless bucket + `ringraft/kv`',
  'backup at level one + directory with ordinary backups',
  'backup or archive without a key + directory with encrypted backups',
];

function rowsOfTable(): Record<string, string> {
  const page = readFileSync(join(packageRoot(), 'tests/support/limits/internal-limits.md'), 'utf8');
  const [section = ''] = /## Features that are refused together.*?(?:\n## |$)/s.exec(page) ?? [];
  const rows = [...section.matchAll(/^\| (.+?) \| (.+?) \| `(\w+)` \|/gm)];
  const pairs = rows.map(([, one, other, code]) => [`${one} + ${other}`, code as string] as const);
  return Object.fromEntries(pairs.filter(([pair]) => !testedElsewhere.includes(pair)));
}

test(
  'each refused pair fails with the error of its row, and says that nothing happened',
  clusterScenario({ shards: 1, seeds: [1] }, async (t, s) => {
    await s.start();
    const { raw: client, process } = s.client;
    const deps = { client, clock: process.clock, signal: new AbortController().signal, timeoutMs: 5000 };
    const order = (request: BucketAdminCommand) => runBucketCommand(client, request, deps.timeoutMs);
    const mirror = { from: 'elsewhere', bucket: 'source' };
    const { bucket: merging } = await s.wait(order({ op: 'createBucket', name: 'merging', mode: 'leaderless' }));
    await s.wait(order({ op: 'createBucket', name: 'mirror', mirror }));
    await s.wait(createUniqueIndex(client, { name: 'default', index: 'email', on: '$.email' }, deps));
    await s.wait(client.grant('default', '{a}', 60_000));
    const configure = (name: string, requested: RequestedBucketSettings) => () =>
      order({ op: 'configureBucket', name, ...requested });
    const leased = { op: 'put', key: '{a}1', value: 'v', lease: '{a}' } as const;
    const attempts: Record<string, () => Promise<unknown>> = {
      'leaderless bucket + history': configure('merging', { history: 2 }),
      'leaderless bucket + quota or eviction': configure('merging', { maxBytes: 100_000 }),
      'leaderless bucket + index': () => order({ op: 'createIndex', name: 'merging', index: 'i', on: '$.i' }),
      'leaderless bucket + announcements': configure('merging', { announce: true }),
      'leaderless bucket + default read level': configure('merging', { defaultLevel: 'one' }),
      'leaderless bucket + transaction': () =>
        client.transact('merging', { do: [{ op: 'put', key: 'k', value: 'v' }] }),
      'leaderless bucket + condition': () => client.put('merging', 'k', 'v', { ifRevision: 1 }),
      'leaderless bucket + request id': () => client.put('merging', 'k', 'v', { requestId: 'r' }),
      'leaderless bucket + `keepTtl`': () => client.put('merging', 'k', 'v', { keepTtl: true }),
      'leaderless bucket + lease or lock': () => client.grant('merging', '{a}', 5000),
      'leaderless bucket + snapshot scan': () => client.count('merging', { snapshot: true }),
      'snapshot scan + level `one` or `available`': () => client.count('default', { snapshot: true, available: true }),
      'snapshot scan + index query': () => client.findCount('default', { email: 'a' }, { snapshot: true } as object),
      'leaderless bucket + `mirror resync`': async () =>
        refuseLeaderlessResync({ ...merging, mirror } as MirroredBucket),
      'ordered bucket + leaderless mode': () =>
        order({ op: 'createBucket', name: 'o', ordered: true, mode: 'leaderless' }),
      'ordered bucket + eviction': () =>
        order({ op: 'createBucket', name: 'o', ordered: true, maxBytes: 100_000_000, evict: 'lru' }),
      '`edit` + bucket with leaders': () => client.edit('default', 'k', [{ op: 'add', members: ['a'] }]),
      '`edit` + leaderless bucket that is no `set` or `map`': () =>
        client.edit('merging', 'k', [{ op: 'add', members: ['a'] }]),
      'lease + value of a unique index': () => client.put('default', '{a}1', '{"email":"a@x"}', { lease: '{a}' }),
      'lease + transaction': () => client.transact('default', { do: [leased] }),
      'mirror with leaders + write, lease or lock': () => client.grant('mirror', '{a}', 5000),
      'mirror with leaders + quota or eviction': configure('mirror', { maxBytes: 100_000 }),
      'mirror with leaders + bucket that exists': () => createMirror(deps, { name: 'default', mirror }),
    };
    const codes: Record<string, string> = {};
    for (const [pair, attempt] of Object.entries(attempts)) {
      const refusal = attempt().then(
        () => 'accepted',
        ({ code, happened }) => (happened === 'no' ? code : `${code}, ${happened}`),
      );
      codes[pair] = await s.wait(refusal);
    }
    t.deepEqual(codes, rowsOfTable());
  }),
);
