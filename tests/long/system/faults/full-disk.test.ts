/**
 * Goal: a node on a really full disk serves reads and deletes, refuses writes that need space, never exits, reports no
 * damage, and recovers by itself.
 * Method: the node's data is on a small separate file system that another program fills and empties, with both engines.
 * Mounting it needs root.
 */
import { randomBytes } from 'node:crypto';
import { closeSync, openSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import t from '#tap';
import { isRingraftError } from '../../../../src/base/index.js';
import type { DirectClient } from '../../../../src/client/direct/index.js';
import { SmallDisk } from '../../../../src/tools/faults/index.js';
import { TestCluster } from '../../../support/cluster.js';
import { hangGuardMs } from '../../../support/hang-guard.js';
import { smallDiskSkipReason as skip } from '../../../support/storage/small-disk.js';
import { until } from '../../../support/until.js';
import { logLines } from '../../../support/wordings.js';

const mebibyte = 1024 * 1024;
const bucket = 'default';

type Teardown = { teardown(end: () => Promise<void>): unknown; passing(): boolean; comment(text: string): unknown };
type Started = { readonly cluster: TestCluster; readonly client: DirectClient; readonly disk: SmallDisk };

async function start(t: Teardown, engine: string, disk = {}): Promise<Started> {
  const cluster = await TestCluster.create({
    nodes: 1,
    shards: 2,
    timeoutMs: 60_000,
    settings: { engine: { type: engine }, wal: { segmentBytes: mebibyte }, disk },
  });
  const small = SmallDisk.mount(cluster.dataDirectoryOf('n1'), 160 * mebibyte);
  if (small === undefined) throw new Error('it could be mounted a moment ago');
  t.teardown(async () => {
    if (!t.passing()) t.comment(cluster.logOf('n1'));
    small.removeFiller();
    await cluster.signal('n1', 'SIGKILL').catch(() => {});
    small.unmount();
    await cluster.stop();
  });
  cluster.startNode('n1');
  await cluster.untilLed();
  return { cluster, client: await cluster.client(), disk: small };
}

const codeOf = (work: Promise<unknown>): Promise<string> =>
  work.then(
    () => 'done',
    (error: unknown) => (isRingraftError(error) ? `${error.code}, happened: ${error.happened}` : String(error)),
  );

const textOf = async (client: DirectClient, key: string): Promise<string | undefined> =>
  (await client.get(bucket, key))?.value.toString();

/** A shard begins to refuse writes at the first tick at which it has a leader and the disk is known to be full. */
const untilWritesFail = (client: DirectClient) =>
  until('the shard notices', async () => (await codeOf(client.put(bucket, 'more', 'value'))) !== 'done');

for (const engine of ['rocksdb', 'classic-level']) {
  t.test(
    `${engine}: a full disk refuses writes, serves reads and deletes, and needs no operator action`,
    { skip },
    async (t) => {
      const { cluster, client, disk } = await start(t, engine);
      const pid = cluster.pidOf('n1');
      await client.put(bucket, 'kept', 'value');
      await client.put(bucket, 'gone', 'value');

      disk.keepFull();
      const isFull = async (): Promise<boolean> => (await client.admin.nodeStatus('n1')).disk?.state === 'full';
      await until('the node notices', isFull);
      await untilWritesFail(client);
      t.equal(await codeOf(client.put(bucket, 'more', 'value')), 'DISK_FULL, happened: no');
      t.equal(await codeOf(client.delete(bucket, 'gone')), 'done');
      // The state machine buffers its writes for some seconds.
      await sleep(4000);
      t.equal(await textOf(client, 'kept'), 'value');
      t.equal(await textOf(client, 'gone'), undefined);
      const told = await cluster.kvctl(['node', 'ls']);
      t.match(told.stdout.toString(), /warning: the disk of n1 is full/);
      // Node status is gossiped only every few seconds.
      await until('the manager knows', async () => {
        const { stdout } = await cluster.kvctl(['cluster', 'status']);
        return stdout.toString().includes('problem: the disk of n1 is full');
      });

      disk.removeFiller();
      await until('accepting writes again', async () => (await codeOf(client.put(bucket, 'more', 'value'))) === 'done');
      t.equal(await textOf(client, 'kept'), 'value');
      t.equal(cluster.pidOf('n1'), pid, 'it is the same process');
      t.notMatch(cluster.logOf('n1'), /CORRUPT|damaged/);
    },
  );

  t.test(`${engine}: an engine that ran out of disk is reopened once there is free space`, { skip }, async (t) => {
    // Without a reserve, writes are accepted for as long as the log has free space.
    const { cluster, client, disk } = await start(t, engine, { reserveBytes: 0 });
    const pid = cluster.pidOf('n1');
    const values = new Map<string, Buffer>();
    let keys = 0;
    // Text below 4 KiB stays in the tree, and this does not compress.
    const putOne = async (timeoutMs: number): Promise<void> => {
      const [key, value] = [`key-${keys++}`, Buffer.from(randomBytes(2925).toString('base64'))];
      if ((await codeOf(client.put(bucket, key, value, { timeoutMs }))) === 'done') values.set(key, value);
    };
    /** Writes `count` times 250 kB. */
    const write = async (count: number, timeoutMs: number): Promise<void> => {
      for (let n = 0; n < count; n++) await Promise.all(Array.from({ length: 64 }, () => putOne(timeoutMs)));
    };
    // The engine's memtable is then nearly full, and too large to flush to a file.
    await write(60, hangGuardMs);
    await sleep(4000);
    const engineIsFull = (): boolean => cluster.logOf('n1').includes(logLines.engineDiskFull);
    // Sometimes the log alone takes all remaining space.
    await until('the engine has found the disk full', async () => {
      disk.removeFiller();
      disk.fill(15 * mebibyte);
      for (let before = -1; values.size > before;) {
        before = values.size;
        await write(2, 1000);
      }
      await sleep(4000);
      return engineIsFull();
    });
    t.ok((await client.get(bucket, 'key-0'))?.value.equals(values.get('key-0') as Buffer), 'it is read meanwhile');
    disk.removeFiller();
    await until('the node has begun anew', async () => cluster.logOf('n1').split('"serving"').length === 3);
    await until('accepting writes', async () => (await codeOf(client.put(bucket, 'more', 'value'))) === 'done');
    const wrong: string[] = [];
    for (const [key, value] of values) if (!(await client.get(bucket, key))?.value.equals(value)) wrong.push(key);
    t.same(wrong, []);
    t.equal(cluster.pidOf('n1'), pid, 'it is the same process');
    t.notMatch(cluster.logOf('n1'), /CORRUPT|damaged/);
  });

  t.test(`${engine}: started on a full disk a node serves reads, or says what it waits for`, { skip }, async (t) => {
    const { cluster, client, disk } = await start(t, engine);
    await client.put(bucket, 'kept', 'value');
    await cluster.signal('n1', 'SIGKILL');
    disk.fill();
    cluster.startNode('n1');
    await cluster.untilLed();
    t.equal(await textOf(client, 'kept'), 'value', 'the reserve is enough to start');
    await untilWritesFail(client);
    t.match(await codeOf(client.put(bucket, 'more', 'value')), 'DISK_FULL');
    await cluster.signal('n1', 'SIGKILL');

    rmSync(join(disk.path, 'delete-reserve'));
    disk.keepFull();
    const saysSo = async (): Promise<boolean> => cluster.logOf('n1').includes('waiting for free disk space');
    for (let start = 0; start < 4; start++) {
      cluster.startNode('n1');
      await until('it says so', saysSo);
      t.equal(await cluster.signal('n1', 'SIGTERM'), 0, 'it can be stopped meanwhile');
    }
    cluster.startNode('n1');
    await until('it says so', saysSo);
    disk.removeFiller();
    await cluster.untilLed();
    t.equal(await textOf(client, 'kept'), 'value');
    t.notMatch(cluster.logOf('n1'), /CORRUPT|damaged/);
  });
}

t.test('a log output that accepts no writes stops no node', async (t) => {
  const cluster = await TestCluster.create({ nodes: 1, shards: 1 });
  t.teardown(() => cluster.stop());
  const full = openSync('/dev/full', 'w');
  cluster.startNode('n1', [], full);
  closeSync(full);
  await cluster.untilLed();
  const client = await cluster.client();
  await client.put(bucket, 'key', 'value');
  t.equal(await textOf(client, 'key'), 'value');
  t.ok(cluster.pidOf('n1'), 'it runs');
});
