/**
 * Goal: a follower that is too far behind gets a snapshot despite lost messages and crashes, and the transfer does not
 * delay heartbeats.
 * Method: simulated scenarios (`scenario.ts`).
 */
import test from '#ava';
import { parseTransferStep, stepHeaders } from '../../../../src/node/multiraft/snapshots/snapshot-transfer.js';
import { hasCaughtUp, untilCaughtUp } from '../../../simulation/scenarios/raft/snapshot-scenario.js';
import { type Scenario, scenario } from '../../../simulation/scenarios/scenario.js';
import type { SimDelivery } from '../../../simulation/world/network.js';
import type { SimNode } from '../../../simulation/world/sim-node.js';
import { logLines } from '../../../support/wordings.js';

/** The log is trimmed at once, so that a node that missed a few writes needs a snapshot. */
const options = { limits: { retainedLogBytes: 0, trimEveryBytes: 2000 }, segmentBytes: 64 * 1024 };

const kindOf = ({ message }: SimDelivery): string | undefined => message.headers?.['Snap-Kind'];
const sequenceOf = ({ message }: SimDelivery): number => Number(message.headers?.['Snap-Seq']);
const chunks = 10;

/** Keeps followers away while about ten chunks of state are written and the log is trimmed. */
async function leaveBehind(s: Scenario, nodes: readonly SimNode[]): Promise<void> {
  for (const node of nodes) node.crash(true);
  const { raft } = s.group(s.leader(), s.shard);
  const lastHeld = raft.lastIndex;
  await s.fill(chunks, 30_000);
  await s.until(() => raft.firstIndex > lastHeld + 1, 5000, 'the log is trimmed');
}

const installed = (s: Scenario): number => s.logCount(logLines.snapshotInstalled);

test(
  'a follower is away until the log is trimmed: it gets the state as a snapshot',
  scenario(options, async (t, s) => {
    const node = s.follower();
    await leaveBehind(s, [node]);
    node.start();
    await untilCaughtUp(s, node);
    t.is(installed(s), 1);
    t.is(s.logCount(logLines.snapshotSent), 1);
  }),
);

/** Gives every node a map that differs in this setting. */
function setBandwidth(s: Scenario, epoch: number, snapshotBytesPerSecond: number): void {
  const map = { ...s.map, epoch, settings: { ...s.map.settings, snapshotBytesPerSecond } };
  for (const node of s.nodes) node.process?.run(() => node.host?.adoptMap(map));
}

/** A low bandwidth for a state of about ten chunks of 30 KB. */
const slowBytesPerSecond = 65_536;

test(
  'a snapshot respects the bandwidth limit in the cluster map',
  scenario(options, async (t, s) => {
    const node = s.follower();
    await leaveBehind(s, [node]);
    setBandwidth(s, 2, slowBytesPerSecond);
    node.start();
    const tookMs = await untilCaughtUp(s, node);
    t.is(installed(s), 1);
    t.true(tookMs > 3500 && tookMs < 7000, `${tookMs} ms`);
  }),
);

test(
  'a new bandwidth limit applies at once to a snapshot in flight',
  scenario(options, async (t, s) => {
    const node = s.follower();
    await leaveBehind(s, [node]);
    setBandwidth(s, 2, slowBytesPerSecond);
    node.start();
    await s.runFor(1500);
    t.is(installed(s), 0);
    setBandwidth(s, 3, 1000 * slowBytesPerSecond);
    const tookMs = await untilCaughtUp(s, node);
    t.true(tookMs < 500, `${tookMs} ms`);
    // The last response is still in flight.
    await s.runFor(100);
    t.is(s.logCount(logLines.snapshotSent), 1);
  }),
);

/** Writes values one by one until the time is up or the condition holds. Returns their number. */
async function writeOn(s: Scenario, forMs: number, isOver: () => boolean): Promise<number> {
  const endMs = s.world.nowMs + forMs;
  let written = 0;
  while (s.world.nowMs < endMs && !isOver()) {
    await s.put(s.keyOf(s.shard, written % 10), `${written++}-`.padEnd(3000, 'x'));
    await s.runFor(20);
  }
  return written;
}

/** Slows the installation down, as for a large shard or a busy machine. */
function installSlowly({ store, process }: SimNode, forMs: number): void {
  if (store === undefined) throw new Error('the node does not run');
  const install = store.installSnapshot.bind(store);
  store.installSnapshot = async (...given) => {
    await new Promise<void>((resolve) => process?.clock.after(forMs, resolve));
    return install(...given);
  };
}

const writtenOn = { ...options, limits: { ...options.limits, retainedLogBytes: 10_000, packEveryBytes: 2000 } };

test(
  'one snapshot is enough, however much is written during the transfer: the log is retained for the follower',
  scenario(writtenOn, async (t, s) => {
    const node = s.follower();
    await leaveBehind(s, [node]);
    setBandwidth(s, 2, slowBytesPerSecond);
    node.start();
    const written = await writeOn(s, 20_000, () => hasCaughtUp(s, node));
    t.true(written > 50, `${written} written`);
    await untilCaughtUp(s, node);
    t.is(s.logCount(logLines.snapshotSent), 1);
    t.is(installed(s), 1);
    const { raft } = s.group(s.leader(), s.shard);
    await s.fill(10, 3000);
    await s.until(() => raft.lastIndex - raft.firstIndex < 10, 5000, 'the log is trimmed again');
  }),
);

test(
  'one snapshot is enough, however much is written while it is being installed',
  scenario(writtenOn, async (t, s) => {
    const node = s.follower();
    await leaveBehind(s, [node]);
    node.start();
    await s.until(() => node.isServing, 5000, 'it serves');
    installSlowly(node, 5000);
    const written = await writeOn(s, 20_000, () => hasCaughtUp(s, node));
    t.true(written > 50, `${written} written`);
    await untilCaughtUp(s, node);
    t.is(s.logCount(logLines.snapshotSent), 1);
    t.is(s.logCount(logLines.snapshotTransferFailed), 0);
    t.is(installed(s), 1);
  }),
);

/** The messages of a transfer that are dropped, once each. */
const losses: Readonly<Record<string, (delivery: SimDelivery) => boolean>> = {
  'the offer': (delivery) => kindOf(delivery) === 'begin',
  'the first chunk': (delivery) => kindOf(delivery) === 'chunk' && sequenceOf(delivery) === 1,
  'a chunk in the middle': (delivery) => kindOf(delivery) === 'chunk' && sequenceOf(delivery) === 5,
  'the end': (delivery) => kindOf(delivery) === 'end',
  'the first answer': ({ lane, message }) => lane === 'snapshot' && message.payload.toString() === '{"ack":0}',
  'an answer in the middle': ({ lane, message }) => lane === 'snapshot' && message.payload.toString() === '{"ack":5}',
};

for (const [what, isIt] of Object.entries(losses)) {
  test(
    `${what} of a snapshot is lost once: it is sent again, and the snapshot arrives`,
    scenario(options, async (t, s) => {
      const node = s.follower();
      await leaveBehind(s, [node]);
      let lost = 0;
      s.traffic.dropMatching((delivery) => isIt(delivery) && lost++ === 0);
      node.start();
      await untilCaughtUp(s, node);
      t.true(lost > 0);
      t.is(installed(s), 1);
      t.is(s.logCount(logLines.snapshotTransferFailed), 0);
    }),
  );
}

test(
  'the last response of a snapshot is lost permanently: it is still installed, and appends continue after it',
  scenario(options, async (t, s) => {
    const node = s.follower();
    await leaveBehind(s, [node]);
    let last = Number.POSITIVE_INFINITY;
    s.traffic.dropMatching((delivery) => {
      if (kindOf(delivery) === 'end') last = sequenceOf(delivery);
      return delivery.lane === 'snapshot' && delivery.message.payload.toString() === `{"ack":${last}}`;
    });
    node.start();
    await untilCaughtUp(s, node);
    await s.put('a', 'after');
    await untilCaughtUp(s, node, 200);
    t.true(Number.isFinite(last));
    t.is(installed(s), 1);
  }),
);

for (const every of [3, 4, 7]) {
  test(
    `one in ${every} messages of the snapshot lane is lost: the snapshot arrives`,
    scenario(options, async (t, s) => {
      const node = s.follower();
      await leaveBehind(s, [node]);
      let count = 0;
      let lost = 0;
      s.traffic.dropMatching(({ lane }) => {
        const isLost = lane === 'snapshot' && ++count % every === 0;
        if (isLost) lost++;
        return isLost;
      });
      node.start();
      await untilCaughtUp(s, node, 60_000);
      t.true(lost > 1, `${lost} lost`);
      t.true(installed(s) >= 1);
    }),
  );
}

test(
  'half of the messages of the snapshot lane are lost: the snapshot arrives',
  scenario(options, async (t, s) => {
    const node = s.follower();
    await leaveBehind(s, [node]);
    s.traffic.dropMatching(({ lane }) => lane === 'snapshot' && s.world.chance(0.5));
    node.start();
    await untilCaughtUp(s, node, 300_000);
    t.true(installed(s) >= 1);
  }),
);

test(
  'a snapshot arrives intact over a lane that drops, duplicates, delays and reorders',
  scenario({ ...options, seeds: [1, 2, 3, 4, 5, 6] }, async (t, s) => {
    const node = s.follower();
    await leaveBehind(s, [node]);
    Object.assign(s.network.faults, { loss: 0.1, duplication: 0.3, reorder: 0.3, jitterMs: 20 });
    node.start();
    await untilCaughtUp(s, node, 60_000);
    t.true(installed(s) >= 1);
  }),
);

test(
  'a third of the messages between nodes have a flipped bit: they count as lost, and no node stops',
  scenario({ ...options, seeds: [1, 2, 3, 4, 5, 6] }, async (t, s) => {
    const node = s.follower();
    await leaveBehind(s, [node]);
    s.network.faults.damage = 0.33;
    node.start();
    await untilCaughtUp(s, node, 60_000);
    await s.put('a', 'after');
    s.network.faults.damage = 0;
    t.true(s.network.counts.damaged > 10, `${s.network.counts.damaged} damaged`);
    t.true(s.logCount('dropped a malformed Raft message') > 0);
    t.true(s.logCount('dropped a damaged snapshot message') > 0);
    t.true(installed(s) >= 1);
    t.true(node.isUp);
  }),
);

test(
  'a snapshot that was already defective when sent is refused before installation, and is sent again',
  scenario(options, async (t, s) => {
    const node = s.follower();
    await leaveBehind(s, [node]);
    let changed = 0;
    s.traffic.dropMatching(({ message }) => {
      const step = parseTransferStep(message);
      if (changed > 0 || step?.kind !== 'chunk' || step.sequence !== 5) return false;
      changed++;
      step.body[step.body.length - 1] = (step.body.at(-1) as number) ^ 1;
      Object.assign(message.headers as object, stepHeaders(step));
      return false;
    });
    node.start();
    await untilCaughtUp(s, node, 60_000);
    t.is(changed, 1);
    t.is(s.logCount('could not store an incoming Raft snapshot'), 1);
    t.is(s.logCount(logLines.snapshotTransferFailed), 1);
    t.is(installed(s), 1);
    t.true(node.isUp);
  }),
);

test(
  'the leader dies in the middle of a snapshot: what was staged is abandoned, the next leader sends it again',
  scenario(options, async (t, s) => {
    const node = s.follower();
    const leader = s.leader();
    const held = s.group(node, s.shard).raft.lastIndex;
    await leaveBehind(s, [node]);
    const stop = s.traffic.dropMatching((delivery) => {
      if (kindOf(delivery) === 'chunk' && sequenceOf(delivery) === 5) {
        stop();
        s.world.schedule(0.5, () => leader.crash(true));
      }
      return false;
    });
    node.start();
    await s.until(() => !leader.isUp, 5000, 'the leader dies');
    t.is(installed(s), 0);
    t.true(s.group(node, s.shard).raft.appliedIndex <= held, 'what is in use was not touched');
    await untilCaughtUp(s, node);
    t.false(leader.isUp);
    t.is(installed(s), 1);
  }),
);

test(
  'two of 5 replicas get a snapshot at once while writes go on: both catch up',
  scenario({ ...options, nodes: 5 }, async (t, s) => {
    const nodes = s.followers().slice(0, 2);
    await leaveBehind(s, nodes);
    const work = s.startWorkload({ keys: 8, concurrency: 4 });
    let atOnce = 0;
    const sending = s.group(s.leader(), s.shard).sendingSnapshots;
    s.traffic.dropMatching((delivery) => {
      if (kindOf(delivery) === 'chunk') atOnce = Math.max(atOnce, sending.size);
      return false;
    });
    for (const node of nodes) node.start();
    await s.until(() => installed(s) >= 2, 20_000, 'both are installed');
    t.is(atOnce, 2);
    for (const node of nodes) await untilCaughtUp(s, node);
    await s.until(() => work.counts.ok > 5, 5000, 'writes go on');
  }),
);

/** Moments of an installation at which the receiver dies. */
const moments: Readonly<Record<string, (s: Scenario, node: SimNode, dies: () => void) => void>> = {
  'half of it is staged': (s, _node, dies) => {
    const stop = s.traffic.dropMatching((delivery) => {
      if (kindOf(delivery) === 'chunk' && sequenceOf(delivery) === 5) {
        stop();
        s.world.schedule(0.5, dies);
      }
      return false;
    });
  },
  'all of it is staged': (s, _node, dies) => {
    const stop = s.traffic.dropMatching((delivery) => {
      if (kindOf(delivery) === 'end') {
        stop();
        s.world.schedule(0.6, dies);
      }
      return false;
    });
  },
  'it is being installed': (s, node, dies) => {
    const exists = (): void => {
      if (s.groupOf(node, s.shard)?.isInstallingSnapshot === true) s.world.schedule(0.05, dies);
      else s.world.schedule(0.01, exists);
    };
    exists();
  },
  'it is installed and the log does not say so yet': (s, _node, dies) => s.whenLogged(logLines.snapshotInstalled, dies),
};

for (const [moment, arm] of Object.entries(moments)) {
  for (const power of [false, true]) {
    test(
      `the receiver of a snapshot ${power ? 'loses power' : 'is killed'} when ${moment}: no loss, equal bytes`,
      scenario(options, async (t, s) => {
        const node = s.follower();
        await s.put('before', '1');
        await leaveBehind(s, [node]);
        let died = 0;
        node.start();
        arm(s, node, () => {
          died++;
          node.crash(power);
          s.world.schedule(500, () => node.start());
        });
        await s.until(() => died === 1, 10_000, moment);
        await s.put('a', 'meanwhile');
        await s.until(() => node.isServing && hasCaughtUp(s, node), 20_000, 'it catches up');
        t.is(died, 1);
      }),
    );
  }
}

test(
  'the receiver of a snapshot dies at every 0.1 ms of its installation: it always comes back with equal bytes',
  scenario({ ...options, seeds: [1] }, async (t, s) => {
    const node = s.follower();
    let survived = 0;
    for (let ms = 0.1; ms <= 2.5; ms += 0.1) {
      await leaveBehind(s, [node]);
      const before = installed(s);
      node.start();
      await s.until(() => s.groupOf(node, s.shard)?.isInstallingSnapshot === true, 20_000, 'an installation begins');
      await s.runFor(ms);
      if (installed(s) > before) survived++;
      node.crash(s.world.chance(0.5));
      node.start();
      await s.until(() => node.isServing && hasCaughtUp(s, node), 20_000, 'it catches up');
      // The node may catch up from its own disk. Until the leader hears of that, it keeps the log for the transfer.
      const { raft } = s.group(s.leader(), s.shard);
      await s.until(() => raft.minMatchIndex === raft.lastIndex, 20_000, 'the leader hears of it');
    }
    t.true(survived > 0 && survived < 25, `installed in time: ${survived}`);
  }),
);

test(
  'pitfall 37: the snapshot lane is blocked for 30 s: no late heartbeat, no election, writes continue, and the snapshot arrives later',
  scenario(options, async (t, s) => {
    const node = s.follower();
    await leaveBehind(s, [node]);
    const elections = s.checks.electionCount;
    const unblock = s.traffic.dropMatching(({ lane }) => lane === 'snapshot');
    let lastMs = s.world.nowMs;
    let longestMs = 0;
    s.traffic.onRaft = ({ to, message }) => {
      if (to !== s.followers()[1]?.id || message.type !== 'HeartbeatRequest') return;
      longestMs = Math.max(longestMs, s.world.nowMs - lastMs);
      lastMs = s.world.nowMs;
    };
    node.start();
    for (let n = 0; n < 30; n++) {
      t.true((await s.put('a', `${n}`)) < 50);
      await s.runFor(1000);
    }
    s.traffic.onRaft = () => {};
    t.is(s.checks.electionCount, elections);
    t.true(longestMs < 100, `${longestMs} ms between heartbeats`);
    t.is(installed(s), 0);
    unblock();
    await untilCaughtUp(s, node);
    t.true(installed(s) >= 1);
  }),
);
