/**
 * Goal: a snapshot scan shows one moment or fails, and its limits hold. Method: scripted scenarios on a simulated
 * cluster. The whole-store simulation checks snapshots under concurrent writes and faults.
 */

import test from '#ava';
import { isRingraftError } from '../../../../src/base/index.js';
import { maxPausedFraction, maxPauseMs } from '../../../../src/node/multiraft/backups/scan-pauses.js';
import {
  maxSnapshotAgeMs,
  maxSnapshotIdleMs,
  maxSnapshots,
  maxSnapshotsPerBucket,
} from '../../../../src/node/multiraft/backups/scan-snapshots.js';
import type { DiskSpaceMonitor } from '../../../../src/node/multiraft/disks/disk-space-monitor.js';
import type { Host } from '../../../../src/node/multiraft/host.js';
import { inSnapshot, type ScanItem, type ScanOptions } from '../../../../src/protocol/calls/index.js';
import { defaultSplitPosition, type MapShard, type ScanSnapshotStep } from '../../../../src/protocol/wire/index.js';
import type { LedShard } from '../../../../src/protocol/wire/scan-snapshots.js';
import { takeCut } from '../../../../src/tools/backup/create/cut.js';
import { removePatch, setReadonly } from '../../../support/patching.js';
import { errorTexts } from '../../../support/wordings.js';
import { type ClusterScenario, clusterScenario } from '../cluster-scenario.js';
import { startScenarioService } from '../scenario-service.js';

const three = { shards: 3, seeds: [1] };
const single = { founders: 1, replication: 1, shards: 1, seeds: [1] };
const lost = { code: 'SNAPSHOT_LOST' };

type Page = { items: { key: string; value: string }[]; more: boolean; resumeAfter?: string; snapshotId?: string };

const take = (s: ClusterScenario, bucket = 'default') =>
  s.wait(s.client.raw.transport.snapshots.take(bucket, { leftMs: () => 5000, retryForMs: 2000 }));

type Taken = Awaited<ReturnType<typeof take>>;

function read(s: ClusterScenario, snapshot: Taken, options: ScanOptions = {}, bucket = 'default'): Promise<ScanItem[]> {
  const collect = async (): Promise<ScanItem[]> => {
    const items: ScanItem[] = [];
    const all = { ...options, timeoutMs: 2000, snapshot: true, [inSnapshot]: snapshot };
    for await (const item of s.client.raw.scan(bucket, all)) items.push(item);
    return items;
  };
  return s.wait(collect());
}

const shown = (items: readonly ScanItem[]): string => items.map(({ key, value }) => `${key}=${value}`).join(' ');

const counted = (s: ClusterScenario, name: string): number =>
  s.cluster.members.reduce((sum, { host }) => sum + (host?.status.counters[name] ?? 0), 0);

async function putAll(s: ClusterScenario, keys: string, value: string, bucket = 'default'): Promise<void> {
  for (const key of keys) await s.wait(s.client.raw.put(bucket, key, value));
}

/** Pauses the writes of node n1 as a client does that never comes back. Resolves with whether the node agreed. */
async function abandonPause(s: ClusterScenario, number: number): Promise<boolean> {
  const { ask } = s.client.raw.transport.snapshots['deps'];
  const about = { op: 'scanSnapshot', snapshot: number.toString(16).padStart(16, '0'), bucket: 1 } as const;
  const send = (step: ScanSnapshotStep) => ask('n1', { ...about, ...step }, 1000);
  try {
    const { led } = (await s.wait(send({ step: 'prepare', mapEpoch: 0 }))) as { readonly led: readonly LedShard[] };
    await s.wait(send({ step: 'hold', shards: led }));
    return true;
  } catch (error) {
    if (!isRingraftError(error, 'BUSY')) throw error;
    return false;
  }
}

test(
  'a snapshot outlasts writes, expiries, the end of a lease, a split and a move',
  clusterScenario({ ...three, spares: 1 }, async (t, s) => {
    await s.start();
    const { raw } = s.client;
    const large = 'x'.repeat(2000);
    await putAll(s, 'abcdef', '1');
    await putAll(s, 'lm', large);
    await s.wait(raw.put('default', 'brief', '1', { ttlMs: 500 }));
    await s.wait(raw.put('default', 'over', '1', { ttlMs: 1 }));
    const { revision } = await s.wait(raw.grant('default', '{door}', 60_000));
    await s.wait(raw.put('default', '{door}/key', large, { lease: '{door}' }));
    await s.runFor(5);
    const snapshot = await take(s);
    const before = await read(s, snapshot);
    t.is(shown(before).replaceAll(large, 'L'), 'a=1 b=1 brief=1 c=1 d=1 e=1 f=1 l=L m=L {door}/key=L');
    t.deepEqual(before.at(-1)?.lease, { name: Buffer.from('{door}'), revision });

    await putAll(s, 'acglz', '2');
    await s.wait(raw.delete('default', 'b'));
    await s.wait(raw.revoke('default', '{door}'));
    const shard = s.map.shards[0] as MapShard;
    await s.manage({ op: 'split', shard: shard.id, at: defaultSplitPosition(shard) });
    s.node('n4').start();
    await s.untilSettled('the fourth node has replicas', 30_000, () => s.changesOf('moveBegan').length > 0);
    t.deepEqual(await read(s, snapshot), before);
    t.deepEqual(await read(s, snapshot, { reverse: true }), before.toReversed());
    const heads = before.map((item) => ({ ...item, value: Buffer.alloc(0) }));
    t.deepEqual(await read(s, snapshot, { keysOnly: true }), heads);
    t.is(shown(await read(s, snapshot, { filter: ['b', 'c', 'g'] })), 'b=1 c=1');
    const range = { gte: Buffer.from('b'), lt: Buffer.from('e') };
    t.is(shown(await read(s, snapshot, { ...range, reverse: true, limit: 3 })), 'd=1 c=1 brief=1');
    // The removal of the expired keys must not fall into the final comparison of the engines.
    await s.runFor(3000);
  }),
);

test(
  'a snapshot whose node is gone or has restarted ends with SNAPSHOT_LOST, and a new one needs no dead node',
  clusterScenario(three, async (t, s) => {
    await s.start();
    await putAll(s, 'abcdef', '1');
    const snapshot = await take(s);
    const node = s.node(snapshot.nodes[0] as string);
    node.crash(false);
    await t.throwsAsync(read(s, snapshot), { ...lost, message: /is unreachable/ });
    await putAll(s, 'abcdef', '2');
    t.is(await s.wait(s.client.raw.count('default', { snapshot: true })), 6);
    node.start();
    await s.untilSettled('the node is back');
    await t.throwsAsync(read(s, snapshot), { ...lost, message: /does not have the read snapshot/ });
  }),
);

test(
  'a leader that was deposed during the pause does not confirm its part',
  clusterScenario({ shards: 1, seeds: [1] }, async (t, s) => {
    await s.start();
    await putAll(s, 'a', '1');
    const leader = s.cluster.leaderOf((s.map.shards[0] as MapShard).id)?.id as string;
    for (const { id } of s.cluster.members) {
      s.cluster.network.cutLink(leader, id, Number.POSITIVE_INFINITY);
      s.cluster.network.cutLink(id, leader, Number.POSITIVE_INFINITY);
    }
    const once = s.client.raw.transport.snapshots.take('default', { leftMs: () => 5000, retryForMs: 0 });
    await t.throwsAsync(s.wait(once), { message: new RegExp(`^${errorTexts.snapshotNotTaken}`) });
    t.is(counted(s, 'scanSnapshotsTaken'), 0);
  }),
);

test(
  'the NATS API pages through a snapshot by its id, which is good for no other bucket',
  clusterScenario(three, async (t, s) => {
    await s.start();
    await s.manage({ op: 'createBucket', name: 'ordered', ordered: true });
    await s.runFor(500);
    const { json } = await startScenarioService(s);
    for (const bucket of ['default', 'ordered']) {
      await putAll(s, 'abcde', '1', bucket);
      const scan = async (body: object) => (await json(`kv.scan.${bucket}`, body)) as Page;
      const first = await scan({ snapshot: true, limit: 2 });
      const { snapshotId = '', resumeAfter: after } = first;
      await putAll(s, 'cz', '2', bucket);
      const other = `kv.scan.${bucket === 'default' ? 'ordered' : 'default'}`;
      t.like(await json(other, { snapshotId }), { error: lost });
      await json(other, { snapshotId, release: true });
      t.like(await scan({ snapshot: true, after }), { error: { code: 'BAD_REQUEST' } });
      t.like(await scan({ snapshotId: 'x.>' }), { error: { code: 'BAD_REQUEST' } });
      t.like(await scan({ snapshotId: `${snapshotId}.n9` }), { error: lost });
      if (bucket === 'default')
        t.like(await scan({ snapshotId: snapshotId.replace(/\.n\d$/, '') }), { error: lost }, 'a truncated id');
      t.like(await json(`kv.count.${bucket}`, { snapshotId }), { count: 5 });
      t.like(await json(`kv.count.${bucket}`, { snapshotId, filter: 'c z' }), { count: 1 });
      t.like(await json(`kv.count.${bucket}`, { snapshot: true }), { count: 6 });
      const last = await scan({ snapshotId, after });
      t.is([...first.items, ...last.items].map(({ key, value }) => key + value).join(), 'a1,b1,c1,d1,e1');
      t.deepEqual([last.more, last.snapshotId], [false, undefined]);
      t.deepEqual(await scan({ snapshotId, after }), last, 'the last page may be requested again');
      t.deepEqual(await scan({ snapshotId, release: true }), { items: [], more: false });
      t.like(await scan({ snapshotId, renew: true }), { error: lost });
      t.is(counted(s, 'scanSnapshots'), 0);
    }
  }),
);

test(
  'a node keeps 16 snapshots, and a finished one makes way',
  clusterScenario(single, async (t, s) => {
    await s.start();
    const open: Taken[] = [];
    for (let at = 0; at < maxSnapshots / maxSnapshotsPerBucket; at++) {
      await s.manage({ op: 'createBucket', name: `b${at}` });
      for (let count = 0; count < maxSnapshotsPerBucket; count++) open.push(await take(s, `b${at}`));
      await t.throwsAsync(take(s, `b${at}`), {
        code: 'BUSY',
        message: /the bucket has reached the limit of 4 open read snapshots/,
      });
    }
    await t.throwsAsync(take(s), { code: 'BUSY', message: /node n1 has reached the limit of 16 open read snapshots/ });
    await s.wait((open[0] as Taken).tell('finish'));
    await take(s);
    t.is(counted(s, 'scanSnapshots'), maxSnapshots);
    t.true(counted(s, 'scanSnapshotsRefused') > 0);
  }),
);

test(
  'a snapshot expires when it is idle or old, and a slow reader keeps it alive',
  clusterScenario(single, async (t, s) => {
    await s.start();
    await putAll(s, 'abcd', '1');
    const idle = await take(s);
    const slow = s.client.raw.scan('default', { snapshot: true }) as AsyncGenerator<ScanItem>;
    for (let item = 0; item < 3; item++) {
      await s.wait(slow.next());
      await s.runFor(0.4 * maxSnapshotIdleMs);
    }
    await t.throwsAsync(read(s, idle), lost);
    t.deepEqual([counted(s, 'scanSnapshots'), counted(s, 'scanSnapshotsExpired')], [1, 1]);
    await s.wait(slow.return(undefined));
    t.is(counted(s, 'scanSnapshots'), 0);

    const old = await take(s);
    const parts = (s.node('n1').host as Host)['components'].scanSnapshots['partsByRandomId'];
    for (const part of parts.values()) setReadonly(part, 'startedMs', part.startedMs - (maxSnapshotAgeMs - 5000));
    await s.runFor(4000);
    t.is((await read(s, old)).length, 4);
    await s.runFor(2000);
    await t.throwsAsync(read(s, old), lost);
  }),
);

test(
  'a full disk ends snapshots and refuses new ones',
  clusterScenario(single, async (t, s) => {
    await s.start();
    const snapshot = await take(s);
    const diskSpace = s.node('n1').diskSpace as DiskSpaceMonitor;
    setReadonly(diskSpace, 'isFull', true);
    await s.runFor(500);
    await t.throwsAsync(read(s, snapshot), lost);
    await t.throwsAsync(take(s), { code: 'DISK_FULL' });
    removePatch(diskSpace, 'isFull');
  }),
);

test(
  'snapshots pause writes for at most a tenth of the time, and never delay a backup',
  clusterScenario(single, async (t, s) => {
    await s.start();
    const { raw: client, process } = s.client;
    t.true(await abandonPause(s, 0));
    const beganMs = s.world.nowMs;
    await putAll(s, 'a', '1');
    const waitedMs = s.world.nowMs - beganMs;
    t.true(waitedMs > 0.9 * maxPauseMs && waitedMs < 1.1 * maxPauseMs, `a write waited for ${waitedMs} ms`);
    for (let number = 1; s.world.nowMs < beganMs + 20_000; number++) {
      await abandonPause(s, number);
      await s.runFor(20);
    }
    const pausedMs = counted(s, 'scanPausedMs');
    t.true(
      pausedMs > 2 * maxPauseMs && pausedMs <= maxPauseMs + maxPausedFraction * 20_100,
      `paused for ${pausedMs} ms`,
    );
    t.true(counted(s, 'scanPausesRefused') > 0);

    await s.runFor(10_000);
    t.true(await abandonPause(s, 5000));
    const { signal } = new AbortController();
    const askedMs = s.world.nowMs;
    await s.wait(takeCut({ client, clock: process.clock, random: s.world.fork(), signal }));
    t.true(s.world.nowMs - askedMs < maxPauseMs / 2);
    t.is(counted(s, 'shardsHeld'), 1, 'the first attempt of the backup succeeded');
  }),
);
