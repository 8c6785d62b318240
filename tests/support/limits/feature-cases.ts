/** The limits of watches, leases, indexes, leaderless buckets, the cluster and imports. */
import { newestFeatureLevel } from '../../../src/base/index.js';
import { until } from '../until.js';
import { hangTimeoutMs, type PlainRequestArgs } from './node.js';
import { type LimitCases, type LimitProbe, times } from './probe.js';

const dayMs = 86_400_000;

const createIndex = ({ node, bucket }: LimitProbe, index: string, on: string): Promise<unknown> =>
  node.client.admin.manage({ op: 'createIndex', name: bucket, index, on });

const countFound = (p: LimitProbe, where: object): Promise<{ count: number }> =>
  until('the index is built', () => p.json<{ count: number }>(p.subject('find'), { where, count: true }));

/** The import of these JSON lines fails at the second, with this message. */
async function checkImportRefused(p: LimitProbe, line: string, message: RegExp): Promise<void> {
  const input = `{"key":"a","value":"v"}\n${line}\n`;
  const { code, stderr } = await p.node.cluster.kvctl(['import', '-b', p.bucket, '--format', 'ndjson'], { input });
  p.t.not(code, 0);
  p.t.match(stderr, message);
  p.t.match(stderr, /line 2/);
  p.t.notOk((await p.keys()).includes('b'), 'the record is not stored');
}

export const featureCases: LimitCases = {
  'writers with fences in a bucket and shard': {
    file: 'tests/unit/storage/state-machine/commands/call-order.test.ts',
    title: 'a bucket with too many writers refuses only',
  },
  'key fences in a bucket and shard': {
    file: 'tests/unit/storage/state-machine/commands/call-order.test.ts',
    title: 'beyond the limit the oldest fence is evicted',
  },
  'age of a key fence': {
    file: 'tests/unit/storage/state-machine/commands/call-order.test.ts',
    title: 'a fence expires by session time',
  },
  "a key's batch": {
    file: 'tests/unit/node/multiraft/groups/command-builder.test.ts',
    title: 'a batch is cut only if it alone exceeds an entry',
  },
  'values that the logged reads of one entry return': {
    file: 'tests/unit/storage/state-machine/commands/call-order.test.ts',
    title: 'the reads of one entry return a bounded number of bytes',
  },
  "applications' sessions in the memory of a shard": {
    file: 'tests/unit/storage/state-machine/sessions/sessions.test.ts',
    title: 'sessions are evicted by their number and their outcomes',
  },
  'values in the sessions of a shard': {
    file: 'tests/simulation/scenarios/ordering/logged-order.test.ts',
    title: 'a shard keeps a bounded number of bytes for the logged reads',
  },
  'value of a logged read without a request id': {
    file: 'tests/simulation/scenarios/ordering/logged-order.test.ts',
    title: 'a batch stops behind an operation that is refused',
  },
  'removals that a shard remembers': {
    file: 'tests/unit/storage/state-machine/changes/removal-limits.test.ts',
    title: 'removal records stay within their count',
  },
  'bytes of those removals': {
    file: 'tests/unit/storage/state-machine/changes/removal-limits.test.ts',
    title: 'removal records stay within their bytes',
  },
  'old values read at once': {
    file: 'tests/unit/storage/state-machine/commands/large-old-values.test.ts',
    title: 'removals read large values in portions, and keep none of their bytes',
  },
  'old values that one entry keeps': {
    file: 'tests/unit/storage/state-machine/commands/large-old-values.test.ts',
    title: 'a leader divides commands among entries by the old values that they keep',
  },
  'watch requests that read': {
    async run(p) {
      for (let at = 0; at < 20; at++) await p.expectSuccess(p.subject('put', `${at}`), Buffer.alloc(400_000, 'v'));
      // No machine produces this many full pages in the 3 s that a request waits.
      // A request with a heartbeat subject bypasses the admission queue.
      const body = { timeoutMs: hangTimeoutMs, beat: '_INBOX.beats' };
      const requests = times(3000, (): PlainRequestArgs => [p.subject('watch'), body]);
      p.checkBusy(await Promise.all(await p.node.sendTogether(requests)), /too many watchers are catching up/);
      const updates = await p.json<object>(p.subject('watch'), {}, { 'Ringraft-Updates-Only': 'true' });
      p.t.match(updates, { events: { length: 0 }, caughtUp: true }, 'a watch of updates needs no backfill');
    },
  },
  "credit of a watch's stream": {
    file: 'tests/simulation/scenarios/watches/pushed-watches.test.ts',
    title: 'a watcher that reads nothing is sent its credit',
  },
  'work for one page of a watch': {
    file: 'tests/unit/node/watch/limits.test.ts',
    title: 'catching up through keys that have not changed takes pages of bounded work',
  },
  'changes that a leader sends at once': {
    file: 'tests/unit/node/multiraft/changes/change-costs.test.ts',
    title: 'a response has a bounded number of changes',
  },
  'requests for changes that wait at a leader': {
    file: 'tests/unit/node/multiraft/changes/change-costs.test.ts',
    title: 'only so many requests wait at a leader',
  },
  'reads of removals at a leader': {
    file: 'tests/unit/node/multiraft/changes/change-costs.test.ts',
    title: 'reads of removals take turns',
  },
  "memory of a node's leases": {
    async run(p) {
      const nameOf = (at: number): string => `{${at}}`.padEnd(4000, '.');
      const grant = (at: number): PlainRequestArgs => [
        p.subject('grant'),
        { key: nameOf(at), ttlMs: dayMs, timeoutMs: hangTimeoutMs },
      ];
      let [requestedCount, grantedCount] = [0, 0];
      for (; grantedCount === requestedCount && requestedCount < 20_000; requestedCount += 100) {
        const responses = await Promise.all(times(100, (at) => p.node.request(...grant(requestedCount + at))));
        grantedCount += responses.filter(({ error }) => error === undefined).length;
      }
      await p.expectRefusal('TOO_LARGE', /leases and their keys have used up/, grant(requestedCount));
      await p.expectSuccess(p.subject('renew'), { key: nameOf(0) });
      await p.node.client.put(p.bucket, 'plain', 'v');
      const { id } = await p.node.client.bucketNamed(p.bucket);
      p.t.equal(
        (await p.node.client.admin.leases('n1', id)).leases.length,
        grantedCount,
        `all ${grantedCount} leases are listed`,
      );
      // The shards drop the leases of a removed bucket a moment later, and the next case needs that memory.
      await p.node.client.admin.manage({ op: 'removeBucket', name: p.bucket });
      await p.node.client.admin.manage({ op: 'createBucket', name: p.bucket });
      await until('the memory is free again', () => p.expectSuccess(...grant(requestedCount)));
    },
  },
  'changes of ordered buckets that a leader keeps in memory': {
    file: 'tests/unit/storage/state-machine/ordered/recent-versions.test.ts',
    title: 'recent versions stay within 4 MiB for a bucket and 16 MiB for all',
  },
  'keys of one JetStream purge': {
    file: 'tests/unit/gateway/jetstream-api/purges.test.ts',
    title: 'a purge of too many keys is refused before it removes any',
  },
  'TTL of a lease': {
    async run(p) {
      await p.expectSuccess(p.subject('grant'), { key: '{a}', ttlMs: dayMs });
      for (const ttlMs of [999, dayMs + 1])
        await p.expectRefusal('BAD_REQUEST', /from 1 s to 24 h/, [p.subject('grant'), { key: '{b}', ttlMs }]);
    },
  },
  'leases of a shard': {
    file: 'tests/unit/storage/state-machine/leases/leases.test.ts',
    title: 'a shard has a limit of leases',
  },
  'leased keys of a shard': {
    file: 'tests/unit/storage/state-machine/leases/leases.test.ts',
    title: 'a shard has a limit of leased keys',
  },
  'watch token in a header': { file: 'tests/unit/node/watch/lineage.test.ts', title: 'too long for a header' },
  'leaders that a token can fall behind': {
    file: 'tests/unit/node/watch/lineage.test.ts',
    title: 'a token older than all spans',
  },
  'removed buckets that a cluster remembers': {
    file: 'tests/unit/node/watch/lineage.test.ts',
    title: 'a removed bucket is replaced as long as',
  },
  'key in the subject of an announcement': {
    bucket: { announce: true },
    async run(p) {
      const key = 'k'.repeat(p.documented(900));
      const root = `kv-changed.${p.bucket}`;
      for (const [writtenKey, subject] of [
        [key, `${root}.${key}`],
        [`${key}k`, root],
      ] as const) {
        const announcements = p.node.nats.subscribe(subject, { max: 1 });
        await p.expectSuccess(p.subject('put', writtenKey), 'v');
        for await (const message of announcements)
          p.t.match(message.json(), { op: 'put', key: new RegExp(`^${writtenKey}$`) });
      }
    },
  },
  'indexes of a bucket': {
    async run(p) {
      const count = p.documented(16);
      for (let at = 0; at < count; at++) await createIndex(p, `i${at}`, `$.f${at}`);
      await p.expectRefusal('BAD_REQUEST', /maximum of 16 indexes/, () => createIndex(p, 'last', '$.last'));
    },
  },
  'indexes of a cluster': {
    file: 'tests/unit/node/cluster/commands/index-commands.test.ts',
    title: 'a cluster has at most 500 indexes',
  },
  'path of an index': {
    async run(p) {
      const path = '$.'.padEnd(p.documented(200), 'f');
      await createIndex(p, 'longest', path);
      await p.expectRefusal('BAD_REQUEST', /at most 200 bytes/, () => createIndex(p, 'longer', `${path}f`));
    },
  },
  'indexed elements of a list': {
    async run(p) {
      const count = p.documented(10_000);
      await createIndex(p, 'i', '$.list');
      await p.expectSuccess(p.subject('put', 'k'), { list: times(count, (at) => at) });
      p.t.match(await countFound(p, { i: count - 1 }), { count: 1 });
      await p.expectRefusal('TOO_LARGE', /more than 10000 different elements .* index i/, [
        p.subject('put', 'k'),
        { list: times(count + 1, (at) => at) },
      ]);
    },
  },
  'elements of a list in a unique index': {
    async run(p) {
      const count = p.documented(256);
      await p.node.cluster.output('bucket', 'index', p.bucket, 'i', '$.list', '--unique');
      await p.expectSuccess(p.subject('put', 'k'), { list: times(count, (at) => at) });
      const longerValue = { list: times(count + 1, (at) => at) };
      await p.expectRefusal('TOO_LARGE', /more than 256 different elements .* index i/, [
        p.subject('put', 'k'),
        longerValue,
      ]);
    },
  },
  'values in one look-up of unique writes': {
    file: 'tests/unit/storage/state-machine/values/find-entries.test.ts',
    title: 'a query names at most 1,024 entries',
  },
  'text in a range or prefix query': {
    async run(p) {
      const text = 't'.repeat(p.documented(512) + 1);
      await createIndex(p, 'i', '$.text');
      await p.expectSuccess(p.subject('put', 'k'), { text });
      p.t.match(await countFound(p, { i: text }), { count: 1 });
      p.t.match(await countFound(p, { i: { prefix: text.slice(1) } }), { count: 1 });
      for (const condition of [{ prefix: text }, { gte: text }])
        await p.expectRefusal('BAD_REQUEST', /at most 512 bytes/, [p.subject('find'), { where: { i: condition } }]);
    },
  },
  'bytes of a leaderless key': {
    bucket: { mode: 'leaderless', merge: 'set' },
    async run(p) {
      await p.expectSuccess(p.subject('add', 'k'), Buffer.alloc(250_000, 'a'));
      await p.expectRefusal('TOO_LARGE', /would exceed \d+ bytes/, [p.subject('add', 'k'), Buffer.alloc(13_000, 'b')]);
      const payloadMessage = new RegExp(`max_payload of ${p.documented(4_195_456)} `);
      await p.expectRefusal('TOO_LARGE', payloadMessage, () => p.node.client.add(p.bucket, 'k', Buffer.alloc(2 ** 20)));
    },
  },
  'siblings of a key': {
    bucket: { mode: 'leaderless', merge: 'siblings' },
    async run(p) {
      const { context } = await p.json<{ context: string }>(p.subject('put'), { key: 'k', value: 'first' });
      const count = p.documented(64);
      for (let at = 0; at < count; at++) await p.expectSuccess(p.subject('put'), { key: 'k', value: `${at}`, context });
      await p.expectRefusal('CONFLICT', /64 siblings/, [p.subject('put'), { key: 'k', value: 'last', context }]);
    },
  },
  "name of a map's field": {
    bucket: { mode: 'leaderless', merge: 'map' },
    async run(p) {
      const field = 'f'.repeat(p.documented(1024));
      await p.expectSuccess(p.subject('put'), { key: 'k', field, value: 'v' });
      await p.expectRefusal('BAD_REQUEST', /1024 bytes/, [
        p.subject('put'),
        { key: 'k', field: `${field}f`, value: 'v' },
      ]);
    },
  },
  'members and other changes of an edit': {
    bucket: { mode: 'leaderless', merge: 'set' },
    async run(p) {
      const members = times(p.documented(65_536), () => 'm');
      await p.expectSuccess(p.subject('edit', 'k'), [{ op: 'add', members }]);
      const changes = [
        { op: 'add', members: ['n'] },
        { op: 'add', members },
      ];
      await p.expectRefusal('TOO_LARGE', /at most 65536/, [p.subject('edit', 'k'), changes]);
    },
  },
  'requests for large leaderless keys': {
    bucket: { mode: 'leaderless', merge: 'set' },
    async run(p) {
      await p.expectSuccess(p.subject('edit', 'k'), [{ op: 'add', members: times(10_000, (at) => `m${at}`) }]);
      const count = 2 * p.documented(2048);
      const unexpectedOutcomes: unknown[] = [];
      let round = 0;
      // Which timeout expires while a request waits depends on the machine's speed.
      await until('requests are refused, and others dropped', async () => {
        const timeoutMs = 2000 >> (round++ % 8);
        const pendingCalls = times(count, () => p.node.client.contains(p.bucket, 'k', 'm1', { timeoutMs }));
        for (const outcome of await Promise.allSettled(pendingCalls))
          if (
            outcome.status === 'fulfilled' ? !outcome.value.found : !['BUSY', 'TIMEOUT'].includes(outcome.reason.code)
          )
            unexpectedOutcomes.push(outcome);
        const metrics = await p.node.metrics();
        return metrics.get('leaderless_refused_total') && metrics.get('leaderless_dropped_total');
      });
      p.t.same(unexpectedOutcomes.slice(0, 3), [], 'every request is done, BUSY or timed out');
      p.t.equal(
        await p.expectSuccess(p.subject('contains', 'k'), Buffer.from('m1'), { 'Kv-Timeout': `${hangTimeoutMs}` }),
        'true',
      );
    },
  },
  buckets: { file: 'tests/unit/node/cluster/commands/bucket-commands.test.ts', title: '1000 buckets at a time' },
  'description, and metadata, of a bucket': {
    file: 'tests/unit/node/cluster/commands/bucket-commands.test.ts',
    title: 'the labels of all buckets',
  },
  'JetStream consumers of a node': {
    file: 'tests/unit/gateway/jetstream-api/consumers/consumer-registry.test.ts',
    title: '4,096 consumers',
  },
  "keys that a node's JetStream consumers have yet to deliver": {
    file: 'tests/unit/gateway/jetstream-api/consumers/listing.test.ts',
    title: 'TOO_LARGE on its own',
  },
  'pages that JetStream consumers are delivering': {
    file: 'tests/unit/gateway/jetstream-api/consumers/consumer-registry.test.ts',
    title: 'a stalled consumer gives way',
  },
  'pinned listings of ordered buckets': {
    file: 'tests/unit/storage/state-machine/ordered/pinned-buckets.test.ts',
    title: 'pins end when there are too many',
  },
  'keys that JetStream consumers remember for a restore': {
    file: 'tests/unit/gateway/jetstream-api/consumers/known-keys.test.ts',
    title: 'the consumer with the most keys forgets them',
  },
  'configurations of JetStream consumers': {
    file: 'tests/unit/gateway/jetstream-api/consumers/consumer-registry.test.ts',
    title: 'large configurations share a budget',
  },
  'unacknowledged messages of JetStream consumers': {
    file: 'tests/unit/gateway/jetstream-api/consumers/acknowledged-source.test.ts',
    title: 'share a budget',
  },
  'one batched JetStream get': { file: 'tests/system/jetstream/requests.test.ts', title: 'a batch ends at 4 MiB' },
  'keys that a node counts for the JetStream status of a sharded bucket': {
    file: 'tests/unit/gateway/jetstream-api/sharded-bucket-counter.test.ts',
    title: 'beyond 100,000 keys',
  },
  'waiting pull requests': {
    file: 'tests/unit/gateway/jetstream-api/consumers/pull.test.ts',
    title: 'and 16,384 at a node',
  },
  'buckets ever created': {
    file: 'tests/unit/node/cluster/commands/bucket-commands.test.ts',
    title: 'and 65,534 in a life',
  },
  shards: {
    async run(p) {
      const set = { minShards: p.documented(4096) + 1 };
      await p.expectRefusal('BAD_REQUEST', /4096/, () => p.node.client.admin.manage({ op: 'settings', set }));
    },
  },
  nodes: {
    file: 'tests/unit/node/cluster/commands/admin-commands.test.ts',
    title: 'no more nodes than its failure detector can watch',
  },
  'name of a bucket, index or node': {
    async run(p) {
      const { client } = p.node;
      const name = 'n'.repeat(p.documented(63) + 1);
      await createIndex(p, name.slice(1), '$');
      await p.expectRefusal('BAD_REQUEST', /invalid index name .* up to 63/, () => createIndex(p, name, '$'));
      await p.expectRefusal('BAD_REQUEST', /1 to 63 letters/, () => client.admin.manage({ op: 'createBucket', name }));
      await p.expectRefusal('BAD_REQUEST', /invalid node id .* up to 63/, () =>
        client.admin.manage({ op: 'join', node: { id: name, zone: 'z', weight: 1, level: newestFeatureLevel } }),
      );
    },
  },
  'cluster map': { file: 'tests/unit/node/cluster/map/map-size.test.ts', title: 'up to a limit of its own' },
  'shards with a small `max_payload`': {
    file: 'tests/unit/node/cluster/map/map-size.test.ts',
    title: 'no more shards than a watch token has room for',
  },
  'status, view or history of the cluster': {
    file: 'tests/unit/protocol/wire/codecs/json-parts.test.ts',
    title: 'a response beyond the limit of parts is refused',
  },
  'snapshots that a node sends at a time': {
    file: 'tests/long/simulation/raft/snapshot-catch-up.test.ts',
    title: 'leaves a sending slot for other nodes',
  },
  "log in the leader's memory": {
    file: 'tests/simulation/scenarios/raft/snapshot-catch-up.test.ts',
    title: 'within the memory limit',
  },
  "log on the leader's disk, which includes the node's other shards": {
    file: 'tests/simulation/scenarios/raft/snapshot-catch-up.test.ts',
    title: 'a disk that fills releases the log',
  },
  'log on disk for a replica whose lag has not shrunk in 5 minutes': {
    file: 'tests/long/simulation/raft/snapshot-catch-up.test.ts',
    title: 'more slowly than the writers releases the log',
  },
  "silence of the replica's node": {
    file: 'tests/long/simulation/raft/snapshot-catch-up.test.ts',
    title: 'a follower that dies releases the log',
  },
  'time without any progress': {
    file: 'tests/long/simulation/raft/snapshot-catch-up.test.ts',
    title: 'releases it when it hangs',
  },
  'incremental backups on a full one': {
    file: 'tests/unit/tools/backup/damage.test.ts',
    title: 'a chain ends after 30 increments',
  },
  'chain of mirrors': { file: 'tests/unit/router/mirror/topology.test.ts', title: 'a mirror remembers 16 sources' },
  'request body of the console': {
    file: 'tests/unit/tools/console/server.test.ts',
    title: 'a body of more than 6 MiB',
  },
  'keys that the console follows': {
    file: 'tests/unit/tools/console/key-changes.test.ts',
    title: 'begins with too many keys',
  },
  'record of an import': {
    run: (p) =>
      checkImportRefused(p, JSON.stringify({ key: 'b', value: 'v'.repeat(p.documented(8) * 2 ** 20) }), /8 MiB/),
  },
  'layers of gzip': {
    file: 'tests/unit/tools/import-export/record-limit.test.ts',
    title: 'gzip inside gzip has a limit',
  },
  'nesting of an imported record': {
    run(p) {
      const depth = p.documented(1000);
      return checkImportRefused(
        p,
        `{"key":"b","value":${'['.repeat(depth)}${']'.repeat(depth)}}`,
        /more than 1000 levels deep/,
      );
    },
  },
};
