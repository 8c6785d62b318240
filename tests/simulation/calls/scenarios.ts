/** The conditions under which a program runs, with the checks that hold only under each of them. */
import { messageOf } from '../../../src/base/index.js';
import { replicaNodesOf } from '../../../src/node/cluster/placement/planning.js';
import { Violation } from '../checkers/raft-checks.js';
import { ClientProgram } from '../store/program.js';
import { maxStragglerDelayMs } from './client-process.js';
import type { CallsContext } from './context.js';
import { runEpisodes } from './episodes.js';
import { countHotCounters } from './hot-counters.js';
import { putIntent } from './intents.js';
import { hasSmallWindows, type ScenarioKind, smallWindowRequests } from './plan.js';
import { type CallsStage, isKeyInShard, silenceShard, untilNoLeader } from './stage.js';
import { numberedKeys, type StoreProgram } from './store-program.js';

export const faultPhaseMs = 4000;
/** 2 Mbit/s. */
export const slowBytesPerMs = 250;
/** A call that takes longer on a healthy shard is starved. */
const maxServiceMs = 1500;
/** The documented time until `isCurrent` is false, after the leader has stepped down. */
const staleDetectionMs = 3000 + 2000;

/** Makes several calls in one turn, most of them on one key. */
export function sendBurst({ context, startCalls }: CallsStage): void {
  const { world } = context;
  if (!context.isHealthy && world.chance(0.5)) context.rotateHotKeys();
  const hotTarget = context.pickTarget();
  const length = world.pick([1, 2, 4, 6, 8, 16]);
  startCalls(Array.from({ length }, () => (world.chance(0.8) ? hotTarget : context.pickTarget())));
}

async function runLoad(stage: CallsStage, forMs: number, burstCount: number): Promise<void> {
  const { world } = stage.context;
  for (const endMs = world.nowMs + forMs; world.nowMs < endMs;) {
    sendBurst(stage);
    await world.sleep(world.fraction() * world.pick([3, (4 * forMs) / burstCount]));
  }
}

/** Another client's transactions lock the hot keys without changing them. */
async function contend({ context }: CallsStage, forMs: number): Promise<void> {
  const { site, world } = context;
  const endMs = world.nowMs + forMs;
  const rival = await ClientProgram.start(site, 'rival', true);
  await rival.repeat(
    () => world.nowMs < endMs,
    forMs / 15,
    async () => {
      const { bucket, key } = context.pickTarget();
      await rival.keyClient.transact(bucket, {
        do: [
          { op: 'get', key },
          { op: 'incr', key: `rival-${world.between(0, 5)}` },
        ],
      });
    },
  );
}

/** Checks that calls on `key` are served, and that a lock in its shard is kept, while `work` runs. */
async function expectService(
  { world }: CallsContext,
  sdk: StoreProgram,
  key: string,
  work: () => Promise<unknown>,
  inTransactions = false,
): Promise<void> {
  const bucket = sdk.bucket('sharded');
  const lock = await bucket.lock(key, { ttl: 2000 });
  let isDone = false;
  const probe = async (): Promise<void> => {
    while (!isDone) {
      const limits = { timeout: maxServiceMs };
      const call = inTransactions ? bucket.transaction().incr(key, 1).run(limits) : bucket.incr(key, 1, limits);
      await call.catch((error: unknown) => {
        throw new Violation('starvation', `a call to a healthy shard fails: ${messageOf(error)}`);
      });
      await world.sleep(200);
      if (!lock.isHeld) throw new Violation('starvation', `a lock is lost: ${messageOf(lock.signal.reason)}`);
    }
  };
  const pendingWork = work().finally(() => {
    isDone = true;
  });
  await Promise.all([pendingWork, probe()]);
  await lock.release();
}

async function expectNotCurrent({ context, sdk }: CallsStage, buckets: readonly string[]): Promise<void> {
  await context.world.sleep(staleDetectionMs);
  for (let checkCount = 0; checkCount < 100; checkCount++) {
    const currentBucket = buckets.find((bucket) => sdk?.replicaOf(bucket).isCurrent);
    if (currentBucket !== undefined)
      throw new Violation('isCurrent', `the replica of ${currentBucket} is current without a shard`);
    await context.world.sleep(20);
  }
}

async function healthy(stage: CallsStage): Promise<void> {
  await Promise.all([runLoad(stage, 1000, 40), contend(stage, 1000), countHotCounters(stage, 1000)]);
}

async function injectClientFault({ context, bus }: CallsStage): Promise<void> {
  const { world, site } = context;
  await world.sleep(world.between(0, faultPhaseMs - 1000));
  const kind = world.pick(['reconnect', 'reconnect', 'slow link', 'shard down', 'none']);
  site.trace('fault', `of the client: ${kind}`);
  if (kind === 'reconnect') bus.setConnected(false);
  if (kind === 'slow link') bus.bytesPerMs = world.pick([5, slowBytesPerMs]);
  const restoreShard = kind === 'shard down' ? silenceShard(context, world.pick(site.cluster.map.shards)) : undefined;
  await world.sleep(world.pick([5, 200, 1000]));
  restoreShard?.();
  bus.setConnected(true);
  bus.bytesPerMs = Number.POSITIVE_INFINITY;
}

async function faults(stage: CallsStage): Promise<void> {
  const { context } = stage;
  context.isHealthy = false;
  stage.bus.stragglerShare = context.world.pick([0, 0.1, 0.25, 0.25]);
  context.site.beginFaults(stage.faults);
  if (context.world.chance(0.5)) context.spawn('the rival', contend(stage, faultPhaseMs));
  context.spawn('the hot counters', countHotCounters(stage, faultPhaseMs));
  await Promise.all([runLoad(stage, faultPhaseMs, 50), injectClientFault(stage), injectClientFault(stage)]);
  context.site.endFaults();
  stage.bus.stragglerShare = 0;
  await runLoad(stage, maxStragglerDelayMs, 5);
}

async function shardDown(stage: CallsStage): Promise<void> {
  const { context, sdk } = stage;
  const { world, site } = context;
  const shard = world.pick(site.cluster.map.shards);
  await sdk?.replicaOf('sharded').ready;
  context.isHealthy = false;
  const restoreShard = silenceShard(context, shard);
  if (sdk !== undefined) {
    // A node frees its window only once it knows that the shard is down.
    if (hasSmallWindows(world.seed)) await untilNoLeader(context, shard);
    const maxStuckKeys = hasSmallWindows(world.seed) ? 4 * smallWindowRequests : 400;
    const keys = numberedKeys('web.cold.', 2000);
    const stuckKeys = keys
      .filter((key) => isKeyInShard(shard, key))
      .slice(0, Math.min(2 * sdk.maxInFlight + 20, maxStuckKeys));
    const flood = (): Promise<unknown> =>
      world.chance(0.3)
        ? sdk.calls.putMany('sharded', stuckKeys.slice(0, sdk.maxInFlight), {})
        : Promise.all(stuckKeys.map((key) => sdk.calls.modify({ bucket: 'sharded', key })));
    const healthyKey = keys.find((key) => !isKeyInShard(shard, key)) as string;
    await Promise.all([expectService(context, sdk, healthyKey, flood), expectNotCurrent(stage, ['sharded'])]);
    const transact = (key: string): Promise<void> => {
      const target = { bucket: 'sharded', key };
      return sdk.run({ target, limits: {}, put: putIntent(context, target), otherKeys: [] });
    };
    // A node sheds up to eight windows. A transaction weighs two requests, and so does each resend to another node.
    const transactionKeys = hasSmallWindows(world.seed) ? stuckKeys.slice(0, 1.5 * smallWindowRequests) : stuckKeys;
    await expectService(context, sdk, healthyKey, () => Promise.all(transactionKeys.map(transact)), true);
  }
  await runLoad(stage, 1000, 15);
  restoreShard();
  await runLoad(stage, 1000, 10);
}

/** All nodes of one shard are down. */
async function outage(stage: CallsStage): Promise<void> {
  const { context, sdk } = stage;
  const { world, site } = context;
  const buckets = ['sharded', 'leaderless'];
  for (const bucket of buckets) await sdk?.replicaOf(bucket).ready;
  await runLoad(stage, 100, 8);
  context.isHealthy = false;
  const isFrozen = world.chance(0.5);
  for (const id of replicaNodesOf(world.pick(site.cluster.map.shards))) {
    if (isFrozen) site.cluster.node(id).process?.pause();
    else site.cluster.node(id).crash(false);
  }
  await Promise.all([runLoad(stage, staleDetectionMs + 1500, 20), expectNotCurrent(stage, buckets)]);
  site.endFaults();
  await runLoad(stage, 1500, 20);
}

/** An import that needs longer than the timeout must get through, without being sent twice. */
async function slowLink(stage: CallsStage): Promise<void> {
  const { context, sdk, bus } = stage;
  if (sdk !== undefined) {
    const importBytes = 1_200_000;
    const valueBytes = context.world.pick([4000, 30_000]);
    const keys = numberedKeys('web.cold.', importBytes / valueBytes);
    const bytesBefore = bus.publishedBytes;
    await expectService(context, sdk, 'web.probe', () => sdk.calls.putMany('sharded', keys, {}, valueBytes));
    const sentBytes = bus.publishedBytes - bytesBefore;
    if (sentBytes > 1.5 * importBytes)
      throw new Violation('resending', `an import of ${importBytes} bytes sent ${sentBytes}`);
  }
  context.isHealthy = false;
  await runLoad(stage, 500, 20);
}

export const scenarios: Readonly<Record<ScenarioKind, (stage: CallsStage) => Promise<void>>> = {
  healthy,
  faults,
  episodes: runEpisodes,
  outage,
  'shard-down': shardDown,
  'slow-link': slowLink,
};
