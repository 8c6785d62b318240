/** A cluster that an operator takes from the last release to this build and back, by the advice of docs/operations.md. */
import type { Test } from 'tap';
import type { DirectClient } from '../../src/client/direct/index.js';
import type { LevelView } from '../../src/protocol/wire/index.js';
import { allShardsLed, TestCluster } from '../support/cluster.js';
import { until } from '../support/until.js';
import { identityIn } from './directories.js';
import { connectTo } from './doors.js';
import { untilLevel } from './feature-level.js';
import { runKvctl } from './programs.js';
import { type Build, spreadLeaders } from './releases.js';
import { bootstrapBuckets } from './stored-data.js';

/** A delete removes only the values that its node has seen, and a put that was sent twice has left one on two nodes. */
const deleteLeaderless = (client: DirectClient, bucket: string, key: string): Promise<true> =>
  until(`no replica has ${key}`, async () => {
    await client.delete(bucket, key);
    return (await client.get(bucket, key, { readQuorum: 3, strict: true })) === undefined;
  });

/** A cluster, and the expected value of every key that was written to it. */
export class UpgradeSite {
  private readonly writtenEntries: { readonly bucket: string; readonly key: string; readonly value?: string }[] = [];
  private readonly buckets = ['default'];

  private constructor(
    readonly cluster: TestCluster,
    readonly client: DirectClient,
  ) {}

  static async start(t: Test, released: Build): Promise<UpgradeSite> {
    // Otherwise the recorded responses would depend on the load of the machine.
    const settings = { ...spreadLeaders(released), buckets: [...bootstrapBuckets, { name: 'other', id: 4 }] };
    const cluster = await TestCluster.start({ kvd: released.kvd, shards: 3, settings, inProcess: true });
    t.teardown(() => cluster.stop());
    const site = new UpgradeSite(cluster, await cluster.client());
    await site.untilLevel(released.level);
    await site.addBucket('carts', '--kind=leaderless');
    await site.addBucket('versions', '--history=3');
    return site;
  }

  private async addBucket(name: string, setting: string): Promise<void> {
    await this.output('bucket', 'create', name, setting);
    this.buckets.push(name);
  }

  /** What today's kvctl prints, run in this process. */
  output(...args: string[]): Promise<string> {
    return this.cluster.output('--timeout', '2m', ...args);
  }

  /** What the build's kvctl prints. Throws where it fails. */
  async kvctl(build: Build, ...args: string[]): Promise<string> {
    const { code, stdout, stderr } = await runKvctl(build, this.cluster, ['--timeout', '2m', ...args]);
    if (code !== 0) throw new Error(`kvctl ${args.join(' ')}: exit code ${code}\n${stderr}`);
    return stdout.toString();
  }

  /** Stops the nodes together, and starts the build on their directories. Today's nodes run in this process. */
  async replaceNodes(ids: readonly string[], build: Build): Promise<void> {
    await Promise.all(ids.map((id) => this.cluster.signal(id, 'SIGTERM')));
    this.cluster.kvd = build.name === 'present' ? undefined : build.kvd;
    for (const id of ids) this.cluster.startNode(id);
    await this.cluster.untilLed(
      (response) => allShardsLed(response) && ids.every((id) => this.cluster.logOf(id).includes('"serving"')),
    );
  }

  untilLevel(expectedLevel: number): Promise<void> {
    return untilLevel(this.cluster, this.client, expectedLevel);
  }

  /**
   * The view of an upgraded manager that has the level of every node, and knows of no older node but these. It has then
   * decided whether the level rises.
   */
  levelView(olderNodes: readonly string[] = []): Promise<LevelView> {
    return until('the manager knows the level of every node', async () => {
      const response = await this.client.admin.manage({ op: 'view' });
      const view = 'view' in response ? response.view.level : undefined;
      const isKnown = view?.behind.every(({ node, level }) => olderNodes.includes(node) && level !== null);
      return isKnown && view?.behind.length === olderNodes.length && view;
    });
  }

  get formatVersions(): readonly number[] {
    return this.cluster.nodeIds.map((id) => identityIn(this.cluster.dataDirectoryOf(id)).formatVersion);
  }

  private async withClient<T>(build: Build, use: (client: DirectClient) => Promise<T>): Promise<T> {
    const client = await connectTo(this.cluster.nats.url, build);
    return use(client).finally(() => client.close());
  }

  /** Small and large values, values with a TTL, and deleted keys, in every bucket. */
  write(stage: string, build: Build): Promise<void> {
    return this.withClient(build, async (client) => {
      for (const bucket of this.buckets) {
        for (let at = 0; at < 8; at++) {
          const key = `${stage}.${at}`;
          const value = key.repeat(at === 0 ? 5000 : 1);
          await client.put(bucket, key, value, at === 1 ? { ttlMs: 86_400_000 } : {});
          if (at === 2) await (bucket === 'carts' ? deleteLeaderless(client, bucket, key) : client.delete(bucket, key));
          this.writtenEntries.push(at === 2 ? { bucket, key } : { bucket, key, value });
        }
      }
    });
  }

  /** The keys that do not read as they were written. */
  wrongKeys(build: Build): Promise<readonly string[]> {
    return this.withClient(build, async (client) => {
      const mismatchedKeys: string[] = [];
      for (const { bucket, key, value } of this.writtenEntries) {
        if ((await client.get(bucket, key))?.value.toString() !== value) mismatchedKeys.push(`${bucket} ${key}`);
      }
      return mismatchedKeys;
    });
  }
}
