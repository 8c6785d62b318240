/** Short schedules that random faults seldom produce. Each draws its details from the seed, and uses keys of its own. */
import { messageOf } from '../../../src/base/index.js';
import type { MapShard } from '../../../src/protocol/wire/index.js';
import { Violation } from '../checkers/raft-checks.js';
import { commandTimeoutMs } from '../store/site.js';
import { openGate } from './client-process.js';
import { type CallsContext, type SimCallLimits, storeTimeoutMs } from './context.js';
import { putIntent, type ScriptedCall } from './intents.js';
import type { CallTarget } from './ledger.js';
import { findReaderLeak } from './leftovers.js';
import { recordCall } from './recording.js';
import { borrowedSession, survivedFaults } from './session-episodes.js';
import { slowSteps } from './slow-steps.js';
import { type CallsStage, isKeyInShard, maxRecoveryMs, maxReleaseMs, silenceShard, untilNoLeader } from './stage.js';
import { numberedKeys, type StoreProgram } from './store-program.js';

const normalLimits: SimCallLimits = { timeout: storeTimeoutMs };
const longLimits: SimCallLimits = { timeout: 20_000 };
/** A shard does not keep the result of a logged read of this size. */
const largeBytes = 5000;
/** By this time, a restart reads a fence from the engine and not from the log. */
const flushMs = 1500;

const newTarget = ({ ledger }: CallsContext, bucket = 'sharded'): CallTarget => ({
  bucket,
  key: `web.episode.${ledger.nextSerial()}`,
});

const putOf = (context: CallsContext, target: CallTarget, limits: SimCallLimits, padding = 0) => ({
  target,
  limits,
  put: putIntent(context, target, padding),
});

const untilRecovered = (context: CallsContext): Promise<void> =>
  context.until('liveness', maxRecoveryMs, () => context.site.cluster.unsettledReason());

function limitsEndingAfter({ world, clientKind }: CallsContext, ms: number): SimCallLimits {
  if (clientKind === 'kv' || world.chance(0.7)) return { timeout: Math.ceil(ms) };
  const controller = new AbortController();
  world.schedule(ms, () => controller.abort());
  return { signal: controller.signal };
}

/** Calls on one key, of which one write is given up after `giveUpAfterMs`. The first call goes alone, so the others form a batch. */
function drawBurst(context: CallsContext, giveUpAfterMs: number) {
  const { world } = context;
  const target = newTarget(context, world.pick(context.buckets));
  const isTransactional = world.chance(0.4);
  const idShare = world.pick([0, 0.5, 1, 1]);
  const write = (limits: SimCallLimits, otherKeyCount: number) => ({
    ...putOf(context, target, limits, world.chance(0.2) ? largeBytes : 0),
    hasRequestId: world.chance(idShare),
    otherKeys: isTransactional
      ? numberedKeys(`${target.key}.`, target.bucket === 'unique' ? 0 : otherKeyCount)
      : undefined,
  });
  const neighbours = (length: number): ScriptedCall[] =>
    Array.from({ length }, () =>
      !isTransactional && world.chance(0.35) ? { target, limits: normalLimits } : write(normalLimits, 0),
    );
  const precedingCalls = neighbours(world.pick([0, 1, 1, 1, 2]));
  const impatientCall = write(limitsEndingAfter(context, giveUpAfterMs), world.pick([0, 2, 3]));
  return {
    marker: impatientCall.put.marker as string,
    calls: [...precedingCalls, impatientCall, ...neighbours(world.between(0, 3))],
  };
}

/** On a healthy cluster, a call that is given up takes no other with it, on its key or in its message. */
async function hastyNeighbours({ context, run }: CallsStage): Promise<void> {
  const { world } = context;
  for (let round = 0; round < 10; round++) {
    const bursts = [5, 10, 30].map((maxMs) => drawBurst(context, 0.1 + maxMs * world.fraction()));
    await Promise.all(bursts.flatMap(({ calls }) => calls.map(run)));
  }
}

/** Holds back the first, the later or all copies of a write in each of several bursts. Returns the function that delivers them. */
async function holdWrites(
  { context, bus, run }: CallsStage,
  giveUpChoicesMs: readonly number[],
): Promise<() => Promise<void>> {
  const { world } = context;
  const heldMessages: (() => void)[] = [];
  const rules: { readonly marker: string; readonly passingCopy: string; sendCount: number }[] = [];
  bus.requestGate = (payload, forward) => {
    const rule = rules.find(({ marker }) => payload.includes(marker));
    if (rule === undefined || rule.passingCopy === (rule.sendCount++ === 0 ? 'first' : 'later')) forward();
    else heldMessages.push(forward);
  };
  for (let burstIndex = 0; burstIndex < 24; burstIndex++) {
    const { marker, calls } = drawBurst(context, world.pick(giveUpChoicesMs));
    rules.push({ marker, passingCopy: world.pick(['first', 'later', 'none']), sendCount: 0 });
    context.spawn('a burst', Promise.all(calls.map(run)));
    await world.sleep(30);
  }
  await context.untilIdle(maxRecoveryMs);
  bus.requestGate = openGate;
  return async () => {
    await untilRecovered(context);
    context.site.trace('fault', `${heldMessages.length} held messages arrive`);
    for (const forward of heldMessages) {
      forward();
      await world.sleep(10);
    }
    await world.sleep(300);
  };
}

/** Writes arrive after later ones of their keys were acknowledged, also after a split or a restart. */
async function lateWrites(stage: CallsStage): Promise<void> {
  const { world, site } = stage.context;
  const deliver = await holdWrites(stage, [100, 300, 1300]);
  const event = world.pick(['split', 'restart', 'nothing']);
  site.trace('fault', `before the held messages: ${event}`);
  if (event === 'split') {
    const { id, arcStart, arcEnd } = world.pick(site.cluster.map.shards);
    // Most keys go to the new shard.
    const splitPosition = arcStart + Math.floor((arcEnd - arcStart) / 8);
    await site.asAdministrator((client) =>
      client.admin.manage({ op: 'split', shard: id, at: splitPosition }, commandTimeoutMs),
    );
  }
  if (event === 'restart') {
    await world.sleep(flushMs);
    for (const node of site.cluster.founders) node.crash(false);
    for (const node of site.cluster.founders) node.start();
  }
  await world.sleep(300);
  await deliver();
}

/** One copy of a write is refused because a shard is down, and another arrives when it is back. */
async function refusedThenDelivered(stage: CallsStage): Promise<void> {
  const { context } = stage;
  const shard = context.world.pick(context.site.cluster.map.shards);
  const restoreShard = silenceShard(context, shard);
  await untilNoLeader(context, shard);
  const deliver = await holdWrites(stage, [1300, 1800]);
  restoreShard();
  await deliver();
}

/** A write's response is lost, and a duplicate reaches the former leader. The call is aborted as the refusal arrives. */
async function refusedDuplicate({ context, bus, run }: CallsStage): Promise<void> {
  const { world, site } = context;
  const target = newTarget(context);
  const shard = site.cluster.map.shards.find((candidate) => isKeyInShard(candidate, target.key)) as MapShard;
  await run(putOf(context, target, normalLimits));
  const controller = new AbortController();
  const duplicates: (() => void)[] = [];
  bus.requestGate = (_, forward) => {
    duplicates.push(forward);
    forward();
  };
  bus.responseGate = () => {};
  context.spawn('a duplicated put', run(putOf(context, target, { signal: controller.signal })));
  await world.sleep(world.between(1, 30));
  const successor = world.pick(shard.replicas.filter(({ nodeId }) => nodeId !== site.cluster.leaderOf(shard.id)?.id));
  await site.asAdministrator((client) => client.admin.transferLeader(shard.id, successor.nodeId));
  await world.sleep(world.between(1, 30));
  bus.requestGate = openGate;
  bus.responseGate = (_, forward) => {
    forward();
    controller.abort();
  };
  for (const forward of duplicates) forward();
  await context.untilIdle(maxRecoveryMs);
  bus.responseGate = openGate;
  await untilRecovered(context);
}

/** A write that is lost with the connection must not block its key until its timeout. */
async function lostWrite({ context, bus, run }: CallsStage, sdk: StoreProgram): Promise<void> {
  const { world } = context;
  const target = newTarget(context);
  await run(putOf(context, target, normalLimits));
  bus[world.pick(['requestGate', 'responseGate'] as const)] = () => {};
  context.spawn('a lost put', run(putOf(context, target, longLimits)));
  await world.sleep(world.between(1, 50));
  bus.setConnected(false);
  await world.sleep(world.between(1, 200));
  bus.requestGate = openGate;
  bus.responseGate = openGate;
  bus.setConnected(true);
  await sdk
    .bucket(target.bucket)
    .get(target.key)
    .catch((error: unknown) => {
      throw new Violation('starvation', `a call behind a lost write fails: ${messageOf(error)}`);
    });
}

/** A lost write must not block its key in `ringraft/kv` either, even if the connection stays up. */
async function lostKvWrite({ context, bus, run }: CallsStage): Promise<void> {
  const { world } = context;
  const target = newTarget(context);
  await run(putOf(context, target, normalLimits));
  bus[world.pick(['requestGate', 'responseGate'] as const)] = () => {};
  context.spawn('a lost put', run(putOf(context, target, longLimits)));
  await world.sleep(world.between(20, 50));
  bus.requestGate = openGate;
  bus.responseGate = openGate;
  const calledMs = world.nowMs;
  await run({ target, limits: normalLimits });
  if (world.nowMs - calledMs >= storeTimeoutMs)
    throw new Violation('starvation', 'a get behind a lost write times out');
}

/** An abandoned put enlarges a value after a node has measured it, so the reads of a batch overflow its response. */
async function growingValue({ context, run }: CallsStage): Promise<void> {
  const { world } = context;
  for (let round = 0; round < 4; round++) {
    const target = newTarget(context);
    const controller = new AbortController();
    world.schedule(world.fraction(), () => controller.abort());
    const gets = Array<ScriptedCall>(world.between(3, 5)).fill({ target, limits: normalLimits });
    // Six pairs keep the batch in one message. With 72, no get has space for the value, so none can pass it to the others.
    const pairCount = round === 0 ? 72 : 6;
    const calls = [
      putOf(context, target, { signal: controller.signal }, 30_000),
      ...gets,
      ...Array.from({ length: pairCount }, () => [
        putOf(context, target, normalLimits),
        { target, limits: normalLimits },
      ]).flat(),
    ];
    await Promise.all(calls.map(run));
  }
}

/** A scan is aborted, and the response that names its snapshot is lost. */
async function unseenSnapshot({ context, bus }: CallsStage, sdk: StoreProgram): Promise<void> {
  const prefix = 'web.unseen.';
  await sdk.calls.putMany('sharded', numberedKeys(prefix, 12), {}, 12_000);
  const controller = new AbortController();
  const limits = { signal: controller.signal };
  bus.responseGate = (payload, forward) => {
    if (payload.includes(prefix)) controller.abort();
    else forward();
  };
  try {
    for await (const _ of sdk.bucket('sharded').scan({ prefix, snapshot: true, ...limits })) break;
  } catch (error) {
    context.assertExplained('a snapshot scan', error, limits);
  }
  bus.responseGate = openGate;
  await context.until('leftover', maxReleaseMs, () => findReaderLeak(context));
}

/** A write that waits in the uplink for longer than the timeout of an attempt is not sent again. */
async function longBacklog({ context, bus, run }: CallsStage): Promise<void> {
  const bytes = 30_000;
  const bytesBefore = bus.publishedBytes;
  bus.bytesPerMs = context.world.between(15, 25);
  await run({ ...putOf(context, newTarget(context), longLimits, bytes), hasRequestId: true });
  bus.bytesPerMs = Number.POSITIVE_INFINITY;
  const sentBytes = bus.publishedBytes - bytesBefore;
  if (sentBytes > 1.5 * bytes) throw new Violation('resending', `a put of ${bytes} bytes sent ${sentBytes}`);
}

/** A lock is kept while single calls queue in the client for longer than its TTL. */
async function longQueue({ context, bus, run }: CallsStage, sdk: StoreProgram): Promise<void> {
  const lock = await sdk.bucket('sharded').lock('web.renewed', { ttl: 2000 });
  bus.bytesPerMs = 250;
  await Promise.all(Array.from({ length: 60 }, () => run(putOf(context, newTarget(context), longLimits, 14_000))));
  bus.bytesPerMs = Number.POSITIVE_INFINITY;
  if (!lock.isHeld) throw new Violation('starvation', `a lock is lost: ${messageOf(lock.signal.reason)}`);
  await lock.release();
}

/** A write that is aborted while there is no connection is not sent on the next one. */
async function abortWhileOffline({ context, bus, run }: CallsStage): Promise<void> {
  bus.setConnected(false);
  await run(putOf(context, newTarget(context), { signal: context.signalAbortedSoon() }));
  bus.setConnected(true);
  await context.world.sleep(200);
}

/** A write is given up, its repeat finds no connection, and then the first copy arrives. */
async function refusedRepeat({ context, bus, run }: CallsStage): Promise<void> {
  const otherKeys = context.world.chance(0.5) ? [] : undefined;
  const call = { ...putOf(context, newTarget(context), { timeout: 300 }), requestId: 'repeated', otherKeys };
  const heldMessages: (() => void)[] = [];
  bus.requestGate = (payload, forward) => (payload.includes(call.put.value) ? heldMessages.push(forward) : forward());
  await run(call);
  bus.setConnected(false);
  await run(call);
  bus.setConnected(true);
  bus.requestGate = openGate;
  for (const forward of heldMessages) forward();
  await context.world.sleep(300);
}

/** A node serves two programs' copies of a transaction while the shard is down. Only the first outlasts the outage. */
async function duplicatesAtOneNode({ context }: CallsStage): Promise<void> {
  const { world, site, ledger } = context;
  const target = newTarget(context);
  const shard = site.cluster.map.shards.find((candidate) => isKeyInShard(candidate, target.key)) as MapShard;
  const router = world.pick(site.cluster.members.flatMap(({ services }) => services?.running?.router ?? []));
  const put = putIntent(context, target);
  const sendDuplicate = (timeout: number): Promise<void> => {
    const request = { do: [{ op: 'put', key: target.key, value: put.value }] } as const;
    const call = router.transact(target.bucket, request, { requestId: 'copied', timeoutMs: timeout });
    return recordCall(context, ledger.begin(target, put), call, { matches: () => true, limits: { timeout } });
  };
  const restoreShard = silenceShard(context, shard);
  await untilNoLeader(context, shard);
  await Promise.all([sendDuplicate(maxRecoveryMs), sendDuplicate(world.between(50, 500)).then(restoreShard)]);
  await untilRecovered(context);
}

/** The response to a lease's grant is lost. The lease must not keep its name for its TTL. */
async function unseenGrant({ context, bus }: CallsStage, sdk: StoreProgram): Promise<void> {
  const bucket = sdk.bucket('sharded');
  const name = '{web.unseen}';
  await bucket.get(name, longLimits);
  bus.responseGate = () => {};
  await bucket.lease(name, { ttl: '1h' }).catch((error: unknown) => context.assertExplained('a lease', error));
  bus.responseGate = openGate;
  await context.world.sleep(2 * storeTimeoutMs);
  const lease = await bucket.lease(name, { ttl: '1h' }).catch((error: unknown) => {
    throw new Violation('leftover', `after a grant that timed out: ${messageOf(error)}`);
  });
  await lease.release();
}

/** The latest page that a node has pushed is lost, so that no later one shows the gap. */
async function lostPage({ context, bus, run }: CallsStage, sdk: StoreProgram): Promise<void> {
  const target = newTarget(context);
  const earlierPuts = Array.from({ length: context.world.between(3, 6) }, () => putOf(context, target, normalLimits));
  const lastPut = putOf(context, target, normalLimits);
  let sendCount = 0;
  let hasSeenLastPut = false;
  bus.responseGate = (payload, forward) => {
    if (!payload.includes(lastPut.put.value) || sendCount++ > 0) forward();
  };
  const untilLast = async (): Promise<void> => {
    for await (const event of sdk.bucket('sharded').watch({ key: target.key })) {
      hasSeenLastPut = event.type === 'put' && Buffer.from(event.value).includes(lastPut.put.value);
      if (hasSeenLastPut) break;
    }
  };
  context.spawn('a watch', untilLast());
  for (const call of [...earlierPuts, lastPut]) {
    await context.world.sleep(20);
    await run(call);
  }
  await context.until('watch', 12_000, () => (hasSeenLastPut ? undefined : 'a watch has not noticed its lost page'));
  bus.responseGate = openGate;
}

/** No heartbeats reach the client, as between NATS accounts. A watch loses one response, and then a replica all. */
async function lostPoll({ context, bus, run }: CallsStage, sdk: StoreProgram): Promise<void> {
  const { world } = context;
  const call = putOf(context, newTarget(context), normalLimits);
  let sendCount = 0;
  bus.responseGate = (payload, forward) => {
    const isLost = payload.includes('"waiting":') || (payload.includes(call.put.value) && sendCount++ === 0);
    if (!isLost) forward();
  };
  const untilPut = async (): Promise<void> => {
    for await (const { type } of sdk.bucket('sharded').watch({ key: call.target.key })) if (type === 'put') break;
  };
  context.spawn('a watch', untilPut());
  await world.sleep(3500);
  await run(call);
  await context.until('watch', 12_000, () => (sendCount < 2 ? 'a watch has not noticed its lost poll' : undefined));
  const replica = sdk.replicaOf('sharded');
  await world.sleep(world.between(500, 2500));
  bus.responseGate = () => {};
  await world.sleep(3000);
  if (replica.isCurrent) throw new Violation('isCurrent', 'a replica is current after 3 s of silence');
  bus.responseGate = openGate;
}

/** The first of two reads is held back until the second has been served and an abandoned put has landed. */
async function overtakenRead(
  { context, bus, run }: CallsStage,
  read: (target: CallTarget) => Promise<void>,
): Promise<void> {
  const { world } = context;
  const target = newTarget(context);
  await run(putOf(context, target, normalLimits));
  const heldMessages: (() => void)[] = [];
  bus.requestGate = (_, forward) => heldMessages.push(forward);
  await run(putOf(context, target, { timeout: 100 }));
  const firstRead = read(target);
  await world.sleep(5);
  bus.requestGate = openGate;
  const secondRead = run({ target, limits: normalLimits });
  for (const forward of heldMessages) {
    await world.sleep(40);
    forward();
  }
  await Promise.all([firstRead, secondRead]);
}

export async function runEpisodes(stage: CallsStage): Promise<void> {
  const { context, sdk } = stage;
  // This comes first, so that the client has not measured a fast link.
  if (sdk !== undefined && context.world.chance(0.5)) await longQueue(stage, sdk);
  await hastyNeighbours(stage);
  if (sdk !== undefined) {
    await unseenSnapshot(stage, sdk);
    await longBacklog(stage);
  }
  if (context.clientKind !== 'direct') await borrowedSession(stage);
  await survivedFaults(stage);
  context.isHealthy = false;
  if (sdk === undefined) await lostKvWrite(stage);
  await growingValue(stage);
  if (sdk !== undefined) await lostWrite(stage, sdk);
  if (context.clientKind === 'direct' || sdk !== undefined) await refusedDuplicate(stage);
  await lateWrites(stage);
  await refusedThenDelivered(stage);
  await overtakenRead(stage, (target) => stage.run({ target, limits: normalLimits }));
  if (sdk === undefined) return;
  await overtakenRead(stage, ({ bucket, key }) => sdk.calls.readMany('getTogether', bucket, [key]));
  await abortWhileOffline(stage);
  await refusedRepeat(stage);
  await duplicatesAtOneNode(stage);
  await unseenGrant(stage, sdk);
  await lostPoll(stage, sdk);
  // This follows `lostPoll`, which needs a client that has never had a heartbeat.
  await lostPage(stage, sdk);
  await slowSteps(stage, sdk);
}
