/**
 * Goal: deleting frees value files on a disk without one free byte, and the node then takes writes by itself.
 * Method: nodes on small file systems of their own. Another program takes all free space, the released `reserve` included.
 */
import { randomBytes } from 'node:crypto';
import { existsSync, readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import type { RingraftClient } from '../../src/client/index.js';
import { SmallDisk } from '../../src/faults/index.js';
import { allNew, TestCluster } from '../support/cluster.js';
import { hangGuardMs } from '../support/hang-guard.js';
import { withoutSmallDisk as skip } from '../support/small-disk.js';
import { until } from '../support/until.js';

t.setTimeout(hangGuardMs);

const mebibyte = 1024 * 1024;
const noise = randomBytes(mebibyte / 8);
const valueFor = (key: string): Buffer => Buffer.concat([Buffer.from(key), noise]);
const keysOf = (prefix: string, mebibytes: number): string[] =>
  Array.from({ length: 8 * mebibytes }, (_, at) => `${prefix}/${at}`);
const sizeOf = (path: string): number => statSync(path, { throwIfNoEntry: false })?.size ?? 0;

class SmallCluster {
  private constructor(
    readonly cluster: TestCluster,
    readonly client: RingraftClient,
    readonly disks: readonly SmallDisk[],
  ) {}

  static async start(t: Test, nodes: number, disk = {}): Promise<SmallCluster> {
    const settings = { wal: { segmentBytes: mebibyte }, disk };
    const cluster = await TestCluster.create({ nodes, shards: 2, timeoutMs: 60_000, settings });
    const disks = cluster.nodeIds.flatMap((id) => SmallDisk.mount(cluster.dataDirectoryOf(id), 256 * mebibyte) ?? []);
    t.teardown(async () => {
      if (!t.passing()) for (const id of cluster.nodeIds) t.comment(cluster.logOf(id));
      for (const small of disks) small.unmount();
      await cluster.stop();
    });
    t.equal(disks.length, nodes);
    for (const id of cluster.nodeIds) cluster.startNode(id);
    await cluster.untilLed(allNew);
    return new SmallCluster(cluster, await cluster.client(), disks);
  }

  /** Of each node. */
  private get valueMebibytes(): number[] {
    return this.disks.map(({ path }) => {
      const directory = join(path, 'state', 'values');
      return readdirSync(directory).reduce((sum, name) => sum + sizeOf(join(directory, name)), 0) / mebibyte;
    });
  }

  async put(bucket: string, keys: readonly string[]): Promise<void> {
    for (let at = 0; at < keys.length; at += 8)
      await Promise.all(keys.slice(at, at + 8).map((key) => this.client.put(bucket, key, valueFor(key))));
  }

  async remove(bucket: string, keys: readonly string[]): Promise<void> {
    await Promise.all(keys.map((key) => this.client.delete(bucket, key)));
  }

  async untilStored(mebibytes: number): Promise<void> {
    await until('the values are in value files', () => Math.min(...this.valueMebibytes) >= mebibytes);
    const isReserved = ({ path }: SmallDisk): boolean => sizeOf(join(path, 'delete-reserve')) >= 32 * mebibyte;
    await until('the delete reserve has grown', () => this.disks.every(isReserved));
  }

  async untilAtMost(mebibytes: number): Promise<void> {
    await until(`value files take at most ${mebibytes} MiB`, () => Math.max(...this.valueMebibytes) <= mebibytes);
  }

  async fill(): Promise<void> {
    for (const disk of this.disks) disk.fill();
    await until('the reserve is released', () => !this.disks.some(({ path }) => existsSync(join(path, 'reserve'))));
    for (const disk of this.disks) disk.fill();
    for (const id of this.cluster.nodeIds)
      await until(`${id} is full`, async () => (await this.client.nodeStatus(id)).disk?.state === 'full');
  }

  async restart(): Promise<void> {
    const { cluster } = this;
    for (const id of cluster.nodeIds) await cluster.signal(id, 'SIGKILL');
    for (const disk of this.disks) disk.fill();
    for (const id of cluster.nodeIds) cluster.startNode(id);
    await cluster.untilLed();
  }

  async checkRecovered(t: Test, kept: readonly string[]): Promise<void> {
    const { client, cluster } = this;
    await until('writes are taken', () => client.put('default', 'small', 'value'));
    const wrong: string[] = [];
    for (const key of kept) if (!(await client.get('default', key))?.value.equals(valueFor(key))) wrong.push(key);
    t.same(wrong, []);
    for (const id of cluster.nodeIds) t.notMatch(cluster.logOf(id), /CORRUPT|damaged|fatal/);
  }
}

t.test('three full nodes free space for every kind of removal, also after a restart', { skip }, async (t) => {
  const small = await SmallCluster.start(t, 3);
  const { cluster, client } = small;
  await cluster.output('bucket', 'create', 'leaderless', '--mode', 'leaderless');
  const [halved, leaderless, expiring] = [keysOf('halved', 24), keysOf('leaderless', 6), keysOf('expiring', 6)];
  await small.put('default', [...halved, ...expiring, ...keysOf('prefix', 6)]);
  await small.put('leaderless', leaderless);
  await small.put('other', keysOf('bucket', 56));
  await small.untilStored(98);

  await Promise.all(expiring.map((key) => client.touch('default', key, 2000)));
  await small.fill();
  await t.rejects(client.put('default', 'small', 'value'), { code: 'DISK_FULL' });
  // No value file becomes wholly dead.
  await small.remove(
    'default',
    halved.filter((_, at) => at % 2 === 1),
  );
  await small.untilAtMost(83);

  await small.fill();
  await small.restart();
  await cluster.output('del', '--prefix', 'prefix/', '--yes');
  await small.remove('leaderless', leaderless);
  await small.untilAtMost(71);

  await small.fill();
  await cluster.output('bucket', 'rm', 'other', '--yes');
  await small.untilAtMost(14);
  await small.checkRecovered(
    t,
    halved.filter((_, at) => at % 2 === 0),
  );
});

t.test('a node without a configured reserve frees deleted keys after its engine met ENOSPC', { skip }, async (t) => {
  const small = await SmallCluster.start(t, 1, { reserveBytes: 0 });
  const { cluster, client, disks } = small;
  const [kept, removed] = [keysOf('kept', 4), keysOf('removed', 64)];
  await small.put('default', [...kept, ...removed]);
  await small.untilStored(68);

  // Text below 4 KiB stays in the tree. The engine's write buffer of 16 MiB then finds no space for its table.
  const putText = async (prefix: string, mebibytes: number): Promise<void> => {
    for (const key of keysOf(prefix, mebibytes)) {
      const text = (): string => randomBytes(2925).toString('base64');
      await Promise.allSettled(Array.from({ length: 33 }, (_, at) => client.put('default', `${key}/${at}`, text())));
    }
  };
  await putText('before', 13);
  for (const disk of disks) disk.fill(14 * mebibyte);
  await putText('after', 6);
  await small.fill();
  await small.remove('default', removed);
  await small.untilAtMost(5);
  t.match(cluster.logOf('n1'), 'the engine found the disk full');
  await small.checkRecovered(t, kept);
});
