/**
 * Goal: the judge of leaderless buckets takes no true answer for a wrong one, in the cases that once misled it. Method: stories in the simulated
 * world, whose reads it judges.
 */
import test from '#ava';
import { ConsistencyLevel, OperationKind } from '../../src/protocol/wire/index.js';
import { copiesOf } from './leaderless-buckets.js';
import { LeaderlessClients } from './leaderless-clients.js';
import { Ledger } from './leaderless-ledger.js';
import { askAt } from './leaderless-scenario.js';
import { type Scenario, scenario } from './scenario.js';
import type { SimNode } from './sim-node.js';

const K = OperationKind;

/** The judge, one at a time, without clients of its own. Every write from now on is known to it, and it throws what is wrong with a read. */
function judgeOf(s: Scenario): {
  readonly read: (bucket: string, key: string, node: SimNode) => Promise<void>;
  readonly close: () => void;
} {
  const { world, nodes, map } = s;
  const buckets = map.buckets.filter(({ merging }) => merging !== undefined);
  const trace = (node: string, what: string): void => void s.lines.push(`${node} ${what}`);
  const ledger = new Ledger(() => world.running ?? '?', trace);
  // All have the same time here.
  const wallMs = (): number => nodes[0]?.life?.clock.wallMs() ?? 0;
  const clients = new LeaderlessClients(
    {
      world,
      nodes: () => nodes,
      ledger,
      buckets,
      trace,
      wall: () => ({ earliestMs: wallMs(), latestMs: wallMs() }),
      isSettled: () => false,
      wasWell: () => true,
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
  'a copy that doubts its clock shows what it has, and not what a write had replaced which it no longer knows',
  scenario({ isLeaderless: true }, async (t, s) => {
    const [first, second, third] = s.nodes;
    if (first === undefined || second === undefined || third === undefined) throw new Error('there are three nodes');
    const judge = judgeOf(s);
    const ask = (node: SimNode, kind: OperationKind, value: string): Promise<unknown> =>
      askAt(s, node, { bucket: 'set', key: 'k', kind, value });
    await ask(first, K.Add, 'red');
    await s.run(1000);
    // This one is known to the third by the word of the second alone, which removes it.
    s.network.watch = ({ to, from }) => to !== third.id || from !== first.id;
    await ask(first, K.Add, 'green');
    await ask(second, K.Remove, 'green');
    s.network.watch = ({ to, from }) => (to === third.id) === (from === third.id);
    third.life?.run(() => {
      for (const copy of copiesOf(third.host).values()) copy.doubt();
    });
    const isShown = (await askAt(s, third, { bucket: 'set', key: 'k', kind: K.Get })).result.value.toString();
    t.is(isShown, '["red"]');
    await s.wait(judge.read('set', 'k', third));
    s.network.watch = () => true;
    judge.close();
  }),
);

test.serial(
  'a value may be over when its reader is answered',
  scenario({ isLeaderless: true }, async (t, s) => {
    const [first] = s.nodes;
    if (first === undefined) throw new Error('there are three nodes');
    const judge = judgeOf(s);
    await askAt(s, first, { bucket: 'siblings', key: 'k', kind: K.Put, value: 'v', ttlMs: 1000 });
    const { result } = await askAt(s, first, { bucket: 'siblings', key: 'k', kind: K.Get });
    const leftMs = result.expiresAtMs - (first.life?.clock.wallMs() ?? 0) - (s.world.nowMs % 1);
    const reads: Promise<void>[] = [];
    for (let stepMs = -0.1; stepMs < 0.1; stepMs += 0.005) {
      s.world.at(leftMs + stepMs, () => reads.push(judge.read('siblings', 'k', first)));
    }
    await s.run(1500);
    await s.wait(Promise.all(reads));
    t.is(reads.length, 40);
    judge.close();
  }),
);
