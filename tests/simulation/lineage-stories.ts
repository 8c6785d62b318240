/**
 * Scenarios in which watchers resume with their tokens after the cluster's history was lost, or merely continued. Each
 * throws a `Violation` unless the watchers are reset for the right reasons and end up with the cluster's data.
 */
import { isDeepStrictEqual } from 'node:util';
import type { GetResult, RingraftClient } from '../../src/client/core/index.js';
import { initHash } from '../../src/protocol/ring/index.js';
import {
  KeyChange,
  liveBucket,
  type ManagerRequest,
  type MapBucket,
  type ResetReason,
} from '../../src/protocol/wire/index.js';
import { Violation } from './checks.js';
import { ClusterScenario } from './cluster-scenario.js';
import { type Serving, ServingWatches } from './serving-watches.js';
import { pagesOf } from './watch-load.js';

const keyCount = 12;
/** The maximum number of requests for a resuming watcher. */
const maxRequests = 40;

class Site {
  readonly s: ClusterScenario;
  private readonly serving: ServingWatches;

  constructor(seed: number) {
    this.s = new ClusterScenario(seed, { shards: 2 });
    this.serving = new ServingWatches(this.s.world);
  }

  /** Waits until the cluster has settled and each node serves watches. */
  async settle(): Promise<void> {
    const { s, serving } = this;
    await s.rest('the cluster is at rest');
    for (const node of s.cluster.members) if (!serving.there.some(({ id }) => id === node.id)) serving.moveIn(node);
    await s.until(() => serving.there.length === s.cluster.members.length, 5000, 'the nodes serve watches');
  }

  /** Picks the nodes round-robin. */
  nodeFor(turn: number): Serving {
    return this.serving.there[turn % this.serving.there.length] as Serving;
  }

  get client(): RingraftClient {
    return this.nodeFor(0).client;
  }

  async order(request: ManagerRequest): Promise<void> {
    await this.s.wait(this.client.manage(request, 20_000));
    await this.settle();
  }

  /** The same keys each time, so that equal rounds give equal revisions. */
  async write(bucket: string, value: string, rounds = 1): Promise<void> {
    for (let n = 0; n < rounds * keyCount; n++) await this.s.wait(this.client.put(bucket, `k${n % keyCount}`, value));
    await this.s.run(300);
  }

  async restart(): Promise<void> {
    for (const node of this.s.cluster.members) node.crash(false);
    for (const node of this.s.cluster.members) node.start();
    await this.settle();
  }

  async contents(bucket: string): Promise<ReadonlyMap<string, string>> {
    const found = new Map<string, string>();
    const scan = async (): Promise<void> => {
      for await (const { key, value } of this.client.scan(bucket)) found.set(String(key), String(value));
    };
    await this.s.wait(scan());
    return found;
  }
}

class Copy {
  private since: string | undefined;
  private readonly held = new Map<string, string>();
  private readonly reasons: (ResetReason | undefined)[] = [];
  private requests = 0;

  constructor(
    private readonly site: Site,
    private readonly name: string,
  ) {}

  /** Sends one request to the next node. Returns true if the watcher has caught up. */
  async ask(maxEvents = 100): Promise<boolean> {
    const { site, since, name } = this;
    const bucket = liveBucket(site.s.map.buckets, name) as MapBucket;
    const selection = { prefix: Buffer.alloc(0), isExact: false };
    const question = { bucket, selection, since, timeoutMs: 300, isFresh: false, pages: pagesOf(maxEvents) };
    const answer = await site.s.wait(site.nodeFor(this.requests++).watches.answer(question));
    if (answer.isReset) {
      this.held.clear();
      this.reasons.push(answer.resetReason);
    }
    for (const { op, key, value } of answer.events) {
      if (op === 'put') this.held.set(String(key), String(value));
      else this.held.delete(String(key));
    }
    this.since = answer.since;
    return answer.isCaughtUp;
  }

  /** Catches up, with exactly these resets since the last time. */
  async expect(...reasons: readonly ResetReason[]): Promise<this> {
    let left = maxRequests;
    while (!(await this.ask())) if (--left === 0) throw new Violation('lineage', 'the watcher never catches up');
    if (!isDeepStrictEqual(this.held, await this.site.contents(this.name))) {
      throw new Violation('lineage', `the watcher of ${this.name} has caught up with wrong data: ${[...this.held]}`);
    }
    const heard = this.reasons.splice(0);
    if (isDeepStrictEqual(heard, reasons)) return this;
    throw new Violation('lineage', `the watcher was reset as [${heard}] instead of [${reasons}]`);
  }
}

const leaderless = { op: 'createBucket', name: 'merging', mode: 'leaderless', merge: 'newest' } as const;

/** Bootstraps the cluster. Returns a function that restores the empty disks. */
async function found(site: Site): Promise<() => void> {
  const emptyDisks = site.s.cluster.takeImages();
  for (const node of site.s.cluster.founders) node.start();
  await site.settle();
  return emptyDisks;
}

async function foundedAnew(site: Site): Promise<void> {
  const emptyDisks = await found(site);
  const fill = async (value: string): Promise<void> => {
    await site.order(leaderless);
    for (const name of ['default', 'merging']) await site.write(name, value);
  };
  await fill('old');
  const copies = [await new Copy(site, 'default').expect(), await new Copy(site, 'merging').expect()];
  emptyDisks();
  await site.settle();
  // The same bucket ids and revisions.
  await fill('new');
  for (const copy of copies) await copy.expect('diverged');
}

async function restoredIntoNewCluster(site: Site): Promise<void> {
  const emptyDisks = await found(site);
  await site.write('default', 'backed up');
  const keys = Array.from({ length: keyCount }, (_, at) => Buffer.from(`k${at}`));
  const backup = await site.s.wait(Promise.all(keys.map((key) => site.client.get('default', key))));
  await site.write('default', 'lost');
  const copy = await new Copy(site, 'default').expect();
  emptyDisks();
  await site.settle();
  const restored = backup.map((found, at) => {
    const { revision, value } = found as GetResult;
    const versions = [{ kind: KeyChange.Put, revision, value, writtenAtMs: 0 }];
    return { key: keys[at] as Buffer, versions, floor: 1_000_000, expiresAtMs: 0 };
  });
  const results = await site.s.wait(site.client.restoreMany('default', restored));
  if (!results.every(({ ok }) => ok)) throw new Violation('lineage', 'the restore failed');
  await copy.expect('diverged');
}

async function rolledBack(site: Site): Promise<void> {
  await found(site);
  await site.order(leaderless);
  const write = async (value: string, rounds = 1): Promise<void> => {
    for (const name of ['default', 'merging']) await site.write(name, value, rounds);
  };
  const copyOf = (name: string): Promise<Copy> => new Copy(site, name).expect();
  await write('kept');
  const early = [await copyOf('default'), await copyOf('merging')];
  await site.s.run(2000);
  const rollBack = site.s.cluster.takeImages();
  // Both histories begin with a start from the same disks, so they have the same terms.
  rollBack();
  await site.settle();
  await write('undone');
  const [ahead, overtaken, merging] = [await copyOf('default'), await copyOf('default'), await copyOf('merging')];
  rollBack();
  await site.settle();
  await ahead.expect('diverged');
  await write('new');
  // The shards are at exactly the token's revisions.
  await overtaken.expect('diverged');
  await write('newer');
  await merging.expect('diverged');
  await ahead.expect();
  await early[0]?.expect();
}

async function rolledBackWithNodeAway(site: Site): Promise<void> {
  await found(site);
  await site.order(leaderless);
  await site.write('merging', 'kept');
  await site.s.run(2000);
  const rollBack = site.s.cluster.takeImages();
  await site.write('merging', 'undone');
  const copy = await new Copy(site, 'merging').expect();
  rollBack();
  await site.settle();
  const late = site.s.cluster.members.at(-1);
  late?.crash(false);
  await site.s.run(3000);
  // The missing node may have the writes, so nothing is decided yet.
  for (let n = 0; n < 3; n++) await copy.ask();
  late?.start();
  await site.settle();
  await copy.expect('diverged');
}

async function replaced(site: Site): Promise<void> {
  await found(site);
  await site.order({ op: 'createBucket', name: 'orders' });
  await site.write('orders', 'first');
  const copy = await new Copy(site, 'orders').expect();
  await site.order({ op: 'removeBucket', name: 'orders' });
  await site.order({ op: 'createBucket', name: 'orders' });
  await copy.expect('replaced');
  // As a restore with --replace does it.
  await site.order({ op: 'createBucket', name: 'restored' });
  await site.write('restored', 'second');
  await site.order({ op: 'renameBucket', name: 'restored', to: 'orders', replace: true });
  await copy.expect('replaced');
}

async function intact(site: Site): Promise<void> {
  await found(site);
  await site.write('default', 'first');
  const [absent, slow] = [await new Copy(site, 'default').expect(), await new Copy(site, 'default').expect()];
  const listing = new Copy(site, 'default');
  await listing.ask(2);
  for (const value of ['second', 'third']) {
    await site.restart();
    await site.write('default', value);
    // Their tokens stay in the first span.
    await slow.ask(1);
    await listing.ask(1);
  }
  await site.order({ op: 'split', shard: 1, at: 2 ** 30 });
  await site.write('default', 'split');
  await site.restart();
  for (const copy of [absent, listing]) await copy.expect();
  await slow.expect();
}

export const lineageStories = {
  foundedAnew,
  restoredIntoNewCluster,
  rolledBack,
  rolledBackWithNodeAway,
  replaced,
  intact,
} as const;

export async function tellLineageStory(name: keyof typeof lineageStories, seed: number): Promise<void> {
  await initHash();
  const site = new Site(seed);
  await lineageStories[name](site);
  await site.s.finish();
}
