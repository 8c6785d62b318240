/**
 * Goal: deleting frees value files on a disk without one free byte, and the node then takes writes by itself.
 * Method: nodes on small file systems of their own. Another program takes all free space, the released `reserve` included.
 */
import { randomBytes } from 'node:crypto';
import { existsSync, readdirSync, statSync, truncateSync } from 'node:fs';
import { basename, join } from 'node:path';
import t, { type Test } from '#tap';
import type { DirectClient } from '../../../src/client/direct/index.js';
import { SmallDisk } from '../../../src/tools/faults/index.js';
import { TestCluster } from '../../support/cluster.js';
import { smallDiskSkipReason as skip } from '../../support/storage/small-disk.js';
import { until } from '../../support/until.js';
import { logLines } from '../../support/wordings.js';

const mebibyte = 1024 * 1024;
const noise = randomBytes(mebibyte / 8);
const valueFor = (key: string): Buffer => Buffer.concat([Buffer.from(key), noise]);
const keysOf = (prefix: string, mebibytes: number): string[] =>
  Array.from({ length: 8 * mebibytes }, (_, at) => `${prefix}/${at}`);
const sizeOf = (path: string): number => statSync(path, { throwIfNoEntry: false })?.size ?? 0;

/** As `SmallDisk.fill`, but it shrinks the filler file if less than `bytes` is free. */
function leaveFree(disk: SmallDisk, bytes: number): void {
  const filler = join(disk.path, 'filler');
  const lackingBytes = bytes - disk.freeBytes;
  if (!existsSync(filler) || lackingBytes <= 0) disk.fill(bytes);
  else truncateSync(filler, Math.max(0, sizeOf(filler) - lackingBytes));
}

/** The free space and the files that decide about it, in MiB. */
function describe({ path, freeBytes }: SmallDisk): string {
  const names = readdirSync(path, { recursive: true, encoding: 'utf8' });
  const files = names.filter((name) => /reserve$|\.(values|log|sst)$/.test(name));
  const sizes = files.map((name) => `${basename(name)} ${(sizeOf(join(path, name)) / mebibyte).toFixed(3)}`);
  return `${basename(path)}: free ${(freeBytes / mebibyte).toFixed(3)}, ${sizes.join(', ')}`;
}

class SmallCluster {
  private constructor(
    readonly cluster: TestCluster,
    readonly client: DirectClient,
    readonly disks: readonly SmallDisk[],
    /** The logs of the processes that `restart` has killed. */
    private readonly earlierLogs: string[],
  ) {}

  static async start(t: Test, nodes: number, disk = {}): Promise<SmallCluster> {
    const settings = { wal: { segmentBytes: mebibyte }, disk };
    const cluster = await TestCluster.create({ nodes, shards: 2, settings });
    const disks = cluster.nodeIds.flatMap((id) => SmallDisk.mount(cluster.dataDirectoryOf(id), 256 * mebibyte) ?? []);
    const earlierLogs: string[] = [];
    t.teardown(async () => {
      if (!t.passing()) {
        for (const log of [...earlierLogs, ...cluster.nodeIds.map((id) => cluster.logOf(id))]) t.comment(log);
        t.comment(disks.map(describe).join('\n'));
      }
      for (const small of disks) small.unmount();
      await cluster.stop();
    });
    t.equal(disks.length, nodes);
    for (const id of cluster.nodeIds) cluster.startNode(id);
    await cluster.untilLed();
    return new SmallCluster(cluster, await cluster.client(), disks, earlierLogs);
  }

  /** The size of each node's value files. */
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
  }

  async untilReserved(): Promise<void> {
    const isReserved = ({ path }: SmallDisk): boolean => sizeOf(join(path, 'delete-reserve')) >= 32 * mebibyte;
    await until('the delete reserve has grown', () => this.disks.every(isReserved));
  }

  async untilAtMost(mebibytes: number): Promise<void> {
    const condition = (): boolean => Math.max(...this.valueMebibytes) <= mebibytes;
    await until(`value files take at most ${mebibytes} MiB`, condition).catch((error: Error) => {
      throw new Error(`${error.message}; ${this.disks.map(describe).join('; ')}`, { cause: error.cause });
    });
  }

  /** A node frees space at any time, by trimming its log or dropping an unfinished table. So every check fills the disks again. */
  async fill(): Promise<void> {
    const { client, cluster, disks } = this;
    await until('every node has released its reserve and is full', async () => {
      const isReleased = !disks.some(({ path }) => existsSync(join(path, 'reserve')));
      for (const disk of disks) disk.fill();
      const statuses = await Promise.all(cluster.nodeIds.map((id) => client.admin.nodeStatus(id)));
      return isReleased && statuses.every(({ disk }) => disk?.state === 'full');
    });
  }

  async restart(): Promise<void> {
    const { cluster } = this;
    for (const id of cluster.nodeIds) await cluster.signal(id, 'SIGKILL');
    this.earlierLogs.push(...cluster.nodeIds.map((id) => cluster.logOf(id)));
    for (const disk of this.disks) disk.fill();
    for (const id of cluster.nodeIds) cluster.startNode(id);
    await cluster.untilLed();
  }

  async checkRecovered(t: Test, kept: readonly string[]): Promise<void> {
    const { client, cluster } = this;
    await until('accepting writes', () => client.put('default', 'small', 'value'));
    const wrong: string[] = [];
    for (const key of kept) if (!(await client.get('default', key))?.value.equals(valueFor(key))) wrong.push(key);
    t.same(wrong, []);
    for (const id of cluster.nodeIds) t.notMatch(cluster.logOf(id), /CORRUPT|damaged|fatal/);
  }
}

t.test('three full nodes free space for every kind of removal, also after a restart', { skip }, async (t) => {
  const small = await SmallCluster.start(t, 3);
  const { cluster, client } = small;
  // With siblings, a put that a slow machine makes the client resend could be stored twice.
  await cluster.output('bucket', 'create', 'leaderless', '--mode', 'leaderless', '--merge', 'newest');
  const [halved, leaderless, expiring] = [keysOf('halved', 24), keysOf('leaderless', 6), keysOf('expiring', 6)];
  await small.put('default', [...halved, ...expiring, ...keysOf('prefix', 6)]);
  await small.put('leaderless', leaderless);
  await small.put('other', keysOf('bucket', 56));
  await small.untilStored(98);
  await small.untilReserved();

  await Promise.all(expiring.map((key) => client.touch('default', key, 2000)));
  await small.fill();
  const putSmall = () => client.put('default', 'small', 'value');
  // A shard begins to refuse writes at its node's next tick.
  await until('the shard notices', async () => (await putSmall().catch(() => undefined)) === undefined);
  await t.rejects(putSmall(), { code: 'DISK_FULL' });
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
  // The kept values fill the first file. Garbage beside them would rightly stay once the other files have freed the disk.
  await small.put('default', kept);
  await small.untilStored(4);
  await small.put('default', removed);
  await small.untilStored(68);
  await small.untilReserved();

  // Text below 4 KiB stays in the tree. The engine's write buffer of 16 MiB then finds no space for its table.
  let texts = 0;
  const putText = (): Promise<unknown> =>
    client.put('default', `text/${texts++}`, randomBytes(2925).toString('base64'));
  await until('the engine has met ENOSPC', async () => {
    // Enough for the node to take writes, however much of its log it has trimmed meanwhile.
    for (const disk of disks) leaveFree(disk, 12 * mebibyte);
    await Promise.allSettled(Array.from({ length: 128 }, putText));
    return cluster.logOf('n1').includes(logLines.engineDiskFull);
  });
  await small.fill();
  await small.remove('default', removed);
  await small.untilAtMost(5);
  await small.checkRecovered(t, kept);
});
