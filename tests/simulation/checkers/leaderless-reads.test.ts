/**
 * Goal: the checker of leaderless buckets accepts correct responses in tricky cases. Method: it checks the reads of
 * simulated scenarios.
 */
import test from '#ava';
import { ConsistencyLevel, encodeEdit, OperationKind } from '../../../src/protocol/wire/index.js';
import { sendTo } from '../scenarios/leaderless/leaderless-scenario.js';
import { type Scenario, scenario } from '../scenarios/scenario.js';
import { leaderlessReplicasOf } from '../workloads/leaderless-buckets.js';
import { LeaderlessClients } from '../workloads/leaderless-clients.js';
import type { SimNode } from '../world/sim-node.js';
import { LeaderlessLedger } from './leaderless-ledger.js';

const K = OperationKind;

/**
 * The checker without its workload; only one can be open at a time. It records every later write, and throws if a read
 * is wrong.
 */
function judgeOf(s: Scenario): {
  readonly read: (bucket: string, key: string, node: SimNode) => Promise<void>;
  readonly close: () => void;
} {
  const { world, nodes, map } = s;
  const buckets = map.buckets.filter(({ merging }) => merging !== undefined);
  const trace = (node: string, what: string): void => void s.traceLines.push(`${node} ${what}`);
  const ledger = new LeaderlessLedger(() => world.currentProcess ?? '?', trace);
  // All nodes have the same time here.
  const wallMs = (): number => nodes[0]?.process?.clock.wallMs() ?? 0;
  const clients = new LeaderlessClients(
    {
      world,
      nodes: () => nodes,
      ledger,
      buckets,
      trace,
      wallClockRange: () => ({ earliestMs: wallMs(), latestMs: wallMs() }),
      isSettled: () => false,
      wasHealthy: () => true,
    },
    { clients: 0, keys: 1, thinkMs: 1 },
  );
  ledger.open();
  return {
    read: (name, key, node) => {
      const bucket = buckets.find((one) => one.name === name);
      if (bucket === undefined) throw new Error(`there is no bucket ${name}`);
      return clients.read(bucket, key, ConsistencyLevel.One, node);
    },
    close: () => ledger.close(),
  };
}

test.serial(
  'a replica that distrusts its node clock shows its data, and not a value replaced by a write that it has forgotten',
  scenario({ isLeaderless: true }, async (t, s) => {
    const [first, second, third] = s.nodes;
    if (first === undefined || second === undefined || third === undefined) throw new Error('there are three nodes');
    const judge = judgeOf(s);
    const sendRequest = (node: SimNode, kind: OperationKind, value: string): Promise<unknown> =>
      sendTo(s, node, { bucket: 'set', key: 'k', kind, value });
    await sendRequest(first, K.Add, 'red');
    await s.runFor(1000);
    // The third node learns of this member only from the second node, which removes it.
    s.network.intercept = ({ to, from }) => to !== third.id || from !== first.id;
    await sendRequest(first, K.Add, 'green');
    await sendRequest(second, K.Remove, 'green');
    s.network.intercept = ({ to, from }) => (to === third.id) === (from === third.id);
    third.process?.run(() => {
      for (const copy of leaderlessReplicasOf(third.host).values()) copy.markDamaged();
    });
    const isShown = (await sendTo(s, third, { bucket: 'set', key: 'k', kind: K.Get })).result.value.toString();
    t.is(isShown, '["red"]');
    await s.wait(judge.read('set', 'k', third));
    s.network.intercept = () => true;
    judge.close();
  }),
);

test.serial(
  'a value may have expired by the time its reader gets the response',
  scenario({ isLeaderless: true }, async (t, s) => {
    const [first] = s.nodes;
    if (first === undefined) throw new Error('there are three nodes');
    const judge = judgeOf(s);
    await sendTo(s, first, { bucket: 'siblings', key: 'k', kind: K.Put, value: 'v', ttlMs: 1000 });
    const { result } = await sendTo(s, first, { bucket: 'siblings', key: 'k', kind: K.Get });
    const leftMs = result.expiresAtMs - (first.process?.clock.wallMs() ?? 0) - (s.world.nowMs % 1);
    const reads: Promise<void>[] = [];
    for (let stepMs = -0.1; stepMs < 0.1; stepMs += 0.005) {
      s.world.schedule(leftMs + stepMs, () => reads.push(judge.read('siblings', 'k', first)));
    }
    await s.runFor(1500);
    await s.wait(Promise.all(reads));
    t.is(reads.length, 40);
    judge.close();
  }),
);

test.serial(
  'an edit deletes a register that its client had not seen, even if it evicts its own tombstone',
  scenario({ isLeaderless: true }, async (t, s) => {
    const [node] = s.nodes as [SimNode];
    const judge = judgeOf(s);
    const key = { bucket: 'map', key: 'k' };
    const { metadata } = await sendTo(s, node, { ...key, kind: K.Add, field: 'tags', value: 'a' });
    await sendTo(s, node, { ...key, kind: K.Put, field: 'name', value: 'unseen' });
    // With this member, the map has no space for a tombstone.
    const member = 'm'.repeat(150);
    const value = encodeEdit([
      { kind: K.Add, field: Buffer.from('tags'), values: [Buffer.from(member)] },
      { kind: K.Delete, field: Buffer.from('name'), values: [] },
    ]);
    await sendTo(s, node, { ...key, kind: K.Edit, value, context: metadata?.context });
    const { result } = await sendTo(s, node, { ...key, kind: K.Get });
    t.deepEqual(JSON.parse(result.value.toString()), { tags: ['a', member] });
    await s.wait(judge.read('map', 'k', node));
    judge.close();
  }),
);
