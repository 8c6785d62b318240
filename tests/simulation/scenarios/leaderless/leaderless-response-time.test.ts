/**
 * Goal: during a partition or after the death of a node, every live node answers reads and writes of a leaderless bucket within 2 s.
 * Method: five nodes on the virtual clock, where time does not depend on the machine. Each node is asked at the moment of a fault,
 * before any node can have noticed it, and again while it lasts.
 */
import test from '#ava';
import { codeNumber, OperationKind } from '../../../../src/protocol/wire/index.js';
import type { SimNode } from '../../world/sim-node.js';
import { type Scenario, scenario } from '../scenario.js';
import { sendTo, untilReplicasConverge } from './leaderless-scenario.js';

const maxAnswerMs = 2000;

/** Each fault takes the queried node and the other nodes, and returns the function that ends it. */
const faults: Readonly<Record<string, (s: Scenario, asked: SimNode, others: readonly SimNode[]) => () => void>> = {
  'is cut off alone'(s, asked) {
    s.isolate([asked.id]);
    return () => s.healPartitions();
  },
  'is in a minority of two'(s, asked, others) {
    s.isolate([asked.id, (others[0] as SimNode).id]);
    return () => s.healPartitions();
  },
  'is in a majority of three'(s, _, others) {
    s.isolate(others.slice(0, 2).map(({ id }) => id));
    return () => s.healPartitions();
  },
  'has lost a neighbour'(_s, _, others) {
    const dead = others[0] as SimNode;
    dead.crash(false);
    return () => dead.start();
  },
};

for (const [name, inject] of Object.entries(faults)) {
  test(
    `a node that ${name} answers within 2 s`,
    scenario({ isLeaderless: true, nodes: 5, replicas: 3, seeds: [1] }, async (t, s) => {
      for (const [at, node] of s.nodes.entries()) {
        const others = s.nodes.filter((other) => other !== node);
        const heal = inject(s, node, others);
        const { Put, Get } = OperationKind;
        for (const kind of at % 2 === 0 ? [Put, Get, Put] : [Get, Put, Get]) {
          const value = kind === Put ? node.id : '';
          const { result, metadata } = await sendTo(
            s,
            node,
            { bucket: 'siblings', key: 'k', kind, value },
            maxAnswerMs,
          );
          // A node that reaches no replica reports that, and the client treats the key as missing.
          const reachesNoCopy =
            kind === Get && result.code === codeNumber('NO_QUORUM') && metadata?.isQuorumMissed === true;
          t.true(result.code === 0 || reachesNoCopy, `${node.id}, operation ${kind}: code ${result.code}`);
        }
        heal();
        await s.until(() => s.nodes.every(({ isServing }) => isServing), 10_000, 'all nodes serve');
        await untilReplicasConverge(s);
      }
    }),
  );
}
