/**
 * Scenarios in which watchers resume with their tokens after the cluster's history was lost, or merely continued. Each
 * throws a `Violation` unless the watchers are reset for the right reasons and end up with the cluster's data.
 */
import { isDeepStrictEqual } from 'node:util';
import type { GetResult } from '../../../../src/protocol/calls/index.js';
import { initHash } from '../../../../src/protocol/ring/index.js';
import {
  findLiveBucket,
  KeyChange,
  type ManagerRequest,
  type MapBucket,
  type ResetReason,
} from '../../../../src/protocol/wire/index.js';
import type { Router } from '../../../../src/router/index.js';
import { Violation } from '../../checkers/raft-checks.js';
import { pageFormatOf } from '../../workloads/watch-load.js';
import { type NodeWatchService, WatchServices } from '../../world/watch-services.js';
import { ClusterScenario } from '../cluster-scenario.js';

const keyCount = 12;
/** The maximum number of requests for a resuming watcher. */
const maxRequests = 40;

class LineageFixture {
  readonly s: ClusterScenario;
  private readonly watchServices: WatchServices;

  constructor(seed: number) {
    this.s = new ClusterScenario(seed, { shards: 2 });
    this.watchServices = new WatchServices(this.s.world);
  }

  /** Waits until the cluster has settled and each node serves watches. */
  async settle(): Promise<void> {
    const { s, watchServices } = this;
    await s.untilSettled('the cluster is at rest');
    for (const node of s.cluster.members)
      if (!watchServices.live.some(({ id }) => id === node.id)) watchServices.startOn(node);
    await s.until(() => watchServices.live.length === s.cluster.members.length, 5000, 'the nodes serve watches');
  }

  /** Picks the nodes round-robin. */
  nodeFor(turn: number): NodeWatchService {
    return this.watchServices.live[turn % this.watchServices.live.length] as NodeWatchService;
  }

  get client(): Router {
    return this.nodeFor(0).router;
  }

  async manage(request: ManagerRequest): Promise<void> {
    await this.s.wait(this.client.admin.manage(request, 20_000));
    await this.settle();
  }

  /** The same keys each time, so that equal rounds give equal revisions. */
  async write(bucket: string, value: string, rounds = 1): Promise<void> {
    for (let n = 0; n < rounds * keyCount; n++) await this.s.wait(this.client.put(bucket, `k${n % keyCount}`, value));
    await this.s.runFor(300);
  }

  async restart(): Promise<void> {
    for (const node of this.s.cluster.members) node.crash(false);
    for (const node of this.s.cluster.members) node.start();
    await this.settle();
  }

  async contents(bucket: string): Promise<ReadonlyMap<string, string>> {
    const contents = new Map<string, string>();
    const scan = async (): Promise<void> => {
      for await (const { key, value } of this.client.scan(bucket)) contents.set(String(key), String(value));
    };
    await this.s.wait(scan());
    return contents;
  }
}

class ResumingCopy {
  private since: string | undefined;
  private readonly localCopy = new Map<string, string>();
  private readonly resetReasons: (ResetReason | undefined)[] = [];
  private requestCount = 0;

  constructor(
    private readonly fixture: LineageFixture,
    private readonly name: string,
  ) {}

  /** Sends one request to the next node. Returns true if the watcher has caught up. */
  async poll(maxEvents = 100): Promise<boolean> {
    const { fixture, since, name } = this;
    const bucket = findLiveBucket(fixture.s.map.buckets, name) as MapBucket;
    const selection = { prefix: Buffer.alloc(0), isExact: false };
    const query = { bucket, selection, since, timeoutMs: 300, isFresh: false, pageFormat: pageFormatOf(maxEvents) };
    const response = await fixture.s.wait(fixture.nodeFor(this.requestCount++).watches.watchOnce(query));
    if (response.isReset) {
      this.localCopy.clear();
      this.resetReasons.push(response.resetReason);
    }
    for (const { op, key, value } of response.events) {
      if (op === 'put') this.localCopy.set(String(key), String(value));
      else this.localCopy.delete(String(key));
    }
    this.since = response.since;
    return response.isCaughtUp;
  }

  /** Catches up, with exactly these resets since the last time. */
  async expectCatchUp(...expectedReasons: readonly ResetReason[]): Promise<this> {
    let remainingRequests = maxRequests;
    while (!(await this.poll()))
      if (--remainingRequests === 0) throw new Violation('lineage', 'the watcher never catches up');
    if (!isDeepStrictEqual(this.localCopy, await this.fixture.contents(this.name))) {
      throw new Violation(
        'lineage',
        `the watcher of ${this.name} has caught up with wrong data: ${[...this.localCopy]}`,
      );
    }
    const actualReasons = this.resetReasons.splice(0);
    if (isDeepStrictEqual(actualReasons, expectedReasons)) return this;
    throw new Violation('lineage', `the watcher was reset as [${actualReasons}] instead of [${expectedReasons}]`);
  }
}

const createLeaderlessBucket = { op: 'createBucket', name: 'merging', mode: 'leaderless', merge: 'newest' } as const;

/** Bootstraps the cluster. Returns a function that restores the empty disks. */
async function bootstrap(fixture: LineageFixture): Promise<() => void> {
  const restoreEmptyDisks = fixture.s.cluster.takeImages();
  for (const node of fixture.s.cluster.founders) node.start();
  await fixture.settle();
  return restoreEmptyDisks;
}

async function foundedAnew(fixture: LineageFixture): Promise<void> {
  const restoreEmptyDisks = await bootstrap(fixture);
  const fill = async (value: string): Promise<void> => {
    await fixture.manage(createLeaderlessBucket);
    for (const name of ['default', 'merging']) await fixture.write(name, value);
  };
  await fill('old');
  const copies = [
    await new ResumingCopy(fixture, 'default').expectCatchUp(),
    await new ResumingCopy(fixture, 'merging').expectCatchUp(),
  ];
  restoreEmptyDisks();
  await fixture.settle();
  // The same bucket ids and revisions.
  await fill('new');
  for (const copy of copies) await copy.expectCatchUp('diverged');
}

async function restoredIntoNewCluster(fixture: LineageFixture): Promise<void> {
  const restoreEmptyDisks = await bootstrap(fixture);
  await fixture.write('default', 'backed up');
  const keys = Array.from({ length: keyCount }, (_, index) => Buffer.from(`k${index}`));
  const backup = await fixture.s.wait(Promise.all(keys.map((key) => fixture.client.get('default', key))));
  await fixture.write('default', 'lost');
  const copy = await new ResumingCopy(fixture, 'default').expectCatchUp();
  restoreEmptyDisks();
  await fixture.settle();
  const restored = backup.map((entry, index) => {
    const { revision, value } = entry as GetResult;
    const versions = [{ kind: KeyChange.Put, revision, value, writtenAtMs: 0 }];
    return { key: keys[index] as Buffer, versions, floor: 1_000_000, expiresAtMs: 0 };
  });
  const results = await fixture.s.wait(fixture.client.restoreMany('default', restored));
  if (!results.every(({ ok }) => ok)) throw new Violation('lineage', 'the restore failed');
  await copy.expectCatchUp('diverged');
}

async function rolledBack(fixture: LineageFixture): Promise<void> {
  await bootstrap(fixture);
  await fixture.manage(createLeaderlessBucket);
  const write = async (value: string, rounds = 1): Promise<void> => {
    for (const name of ['default', 'merging']) await fixture.write(name, value, rounds);
  };
  const copyOf = (name: string): Promise<ResumingCopy> => new ResumingCopy(fixture, name).expectCatchUp();
  await write('kept');
  const earlyCopies = [await copyOf('default'), await copyOf('merging')];
  await fixture.s.runFor(2000);
  const rollBack = fixture.s.cluster.takeImages();
  // Both histories begin with a start from the same disks, so they have the same terms.
  rollBack();
  await fixture.settle();
  await write('undone');
  const [aheadCopy, overtakenCopy, leaderlessCopy] = [
    await copyOf('default'),
    await copyOf('default'),
    await copyOf('merging'),
  ];
  rollBack();
  await fixture.settle();
  await aheadCopy.expectCatchUp('diverged');
  await write('new');
  // The shards are at exactly the token's revisions.
  await overtakenCopy.expectCatchUp('diverged');
  await write('newer');
  await leaderlessCopy.expectCatchUp('diverged');
  await aheadCopy.expectCatchUp();
  await earlyCopies[0]?.expectCatchUp();
}

async function rolledBackWithNodeAway(fixture: LineageFixture): Promise<void> {
  await bootstrap(fixture);
  await fixture.manage(createLeaderlessBucket);
  await fixture.write('merging', 'kept');
  await fixture.s.runFor(2000);
  const rollBack = fixture.s.cluster.takeImages();
  await fixture.write('merging', 'undone');
  const copy = await new ResumingCopy(fixture, 'merging').expectCatchUp();
  rollBack();
  await fixture.settle();
  const lateNode = fixture.s.cluster.members.at(-1);
  lateNode?.crash(false);
  await fixture.s.runFor(3000);
  // The missing node may have the writes, so nothing is decided yet.
  for (let n = 0; n < 3; n++) await copy.poll();
  lateNode?.start();
  await fixture.settle();
  await copy.expectCatchUp('diverged');
}

async function replaced(fixture: LineageFixture): Promise<void> {
  await bootstrap(fixture);
  await fixture.manage({ op: 'createBucket', name: 'orders' });
  await fixture.write('orders', 'first');
  const copy = await new ResumingCopy(fixture, 'orders').expectCatchUp();
  await fixture.manage({ op: 'removeBucket', name: 'orders' });
  await fixture.manage({ op: 'createBucket', name: 'orders' });
  await copy.expectCatchUp('replaced');
  // As a restore with --replace does it.
  await fixture.manage({ op: 'createBucket', name: 'restored' });
  await fixture.write('restored', 'second');
  await fixture.manage({ op: 'renameBucket', name: 'restored', to: 'orders', replace: true });
  await copy.expectCatchUp('replaced');
}

async function intact(fixture: LineageFixture): Promise<void> {
  await bootstrap(fixture);
  await fixture.write('default', 'first');
  const [absentCopy, slowCopy] = [
    await new ResumingCopy(fixture, 'default').expectCatchUp(),
    await new ResumingCopy(fixture, 'default').expectCatchUp(),
  ];
  const listingCopy = new ResumingCopy(fixture, 'default');
  await listingCopy.poll(2);
  for (const value of ['second', 'third']) {
    await fixture.restart();
    await fixture.write('default', value);
    // Their tokens stay in the first span.
    await slowCopy.poll(1);
    await listingCopy.poll(1);
  }
  await fixture.manage({ op: 'split', shard: 1, at: 2 ** 30 });
  await fixture.write('default', 'split');
  await fixture.restart();
  for (const copy of [absentCopy, listingCopy]) await copy.expectCatchUp();
  await slowCopy.expectCatchUp();
}

export const lineageScenarios = {
  foundedAnew,
  restoredIntoNewCluster,
  rolledBack,
  rolledBackWithNodeAway,
  replaced,
  intact,
} as const;

export async function runLineageScenario(name: keyof typeof lineageScenarios, seed: number): Promise<void> {
  await initHash();
  const fixture = new LineageFixture(seed);
  await lineageScenarios[name](fixture);
  await fixture.s.finish();
}
