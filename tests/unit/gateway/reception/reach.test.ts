/** Goal: the stalls of a busy machine do not look like a broken route. Method: one node, whose four peers the test plays. */
import test from '#ava';
import { newestFeatureLevel, nodeId, systemClock } from '../../../../src/base/index.js';
import { NodeReception } from '../../../../src/gateway/reception/index.js';
import { NodeNumbering } from '../../../../src/gateway/reception/node-sets.js';
import { encodePresence } from '../../../../src/gateway/reception/presence.js';
import type { Bus, BusMessage } from '../../../../src/protocol/transport/index.js';
import { type ClusterMap, receptionSubject } from '../../../../src/protocol/wire/index.js';
import { silentLogger } from '../../../support/silent-logger.js';

const own = nodeId('n1');
const peers = ['n2', 'n3', 'n4', 'n5'].map(nodeId);
const nodes = [own, ...peers].map((id) => ({ id }));
const map = { level: newestFeatureLevel, nodes, shards: [], buckets: [], settings: {} } as unknown as ClusterMap;
const onlyN5 = new NodeNumbering([own, ...peers]).setOf([nodeId('n5')]);

type Situation = { unheard?: string; hasBacklog?: boolean; presences?: Record<string, object> };

function start() {
  const handlers = new Map<string, (message: Partial<BusMessage>) => void>();
  let situation: Situation = {};
  let version = 0;
  let tick = (): void => {};
  const ignore = (): void => {};
  const bus = {
    onError: ignore,
    onConnectionChange: ignore,
    publish: ignore,
    subscribe: (_lane: string, subject: string, handler: () => void) => handlers.set(subject, handler),
    flush: () => (situation.hasBacklog ? new Promise(ignore) : Promise.resolve()),
    isConnected: () => true,
    newInbox: () => '_INBOX.own',
  } as unknown as Bus;
  const after = (_delayMs: number, action: () => void) => {
    tick = action;
    return { cancel: ignore };
  };
  const reception = new NodeReception({
    bus,
    leaf: undefined,
    clock: { ...systemClock, after },
    logger: silentLogger,
    cluster: 'test',
    nodeId: own,
    map: () => map,
    hasRecentContact: (node) => node !== situation.unheard,
    leaderOf: () => own,
    hasStrays: () => false,
  });
  reception.start();
  const run = async (ticks: number, next: Situation): Promise<void> => {
    situation = next;
    for (let left = ticks; left > 0; left--) {
      for (const node of peers) {
        const healthy = { node, connection: node, role: 'member', weight: 1, subjects: 0, unreached: '' } as const;
        const from = { ...healthy, version: ++version, ...situation.presences?.[node] };
        handlers.get(receptionSubject('test', own))?.({ payload: encodePresence({ from, seen: 1 }) });
      }
      await Promise.resolve().then(() => tick());
    }
  };
  return { reception, run };
}

test('a node is cut off only if it keeps missing the same peer', async (t) => {
  const { reception, run } = start();
  for (const unheard of peers) await run(3, { unheard });
  t.false(reception.isCutOff);
  await run(5, { unheard: 'n5' });
  t.deepEqual(reception.status.reception?.cutOffFrom, ['n5']);
});

test('a node outvotes only a peer that keeps reaching fewer nodes', async (t) => {
  const { reception, run } = start();
  for (const peer of ['n2', 'n3', 'n4']) await run(3, { presences: { [peer]: { unreached: onlyN5 } } });
  t.is(reception.outvotingWeight, 1);
  await run(5, { presences: { n4: { unreached: onlyN5 } } });
  t.true(reception.outvotingWeight > 1);
});

test('a node whose probes wait in a backlog does not stay cut off', async (t) => {
  const { reception, run } = start();
  await run(8, { unheard: 'n2' });
  t.true(reception.isCutOff);
  await run(5, { unheard: 'n2', hasBacklog: true });
  t.false(reception.isCutOff);
});

test('a peer that has withdrawn after its own pause may go on leading', async (t) => {
  const { reception, run } = start();
  const withdrawn = { role: 'withdrawn', reliesOn: 'n5' };
  await run(1, { presences: { n2: withdrawn, n3: { ...withdrawn, isOutreached: true } } });
  t.deepEqual(
    peers.filter((peer) => reception.hasWithdrawn(peer)),
    ['n3'],
  );
});
