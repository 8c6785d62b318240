/**
 * Goal: `kvctl mirror promote` waits for two confirmations by one node, also when another node takes the mirror over meanwhile.
 * Method: a fake cluster that answers each read of the mirror's status with the next one of a list.
 */
import test from '#ava';
import { bucketId, nodeId } from '../../../../../../src/base/index.js';
import { normalizeBucket } from '../../../../../../src/protocol/wire/index.js';
import { encodeStatus } from '../../../../../../src/router/mirror/status.js';
import { aClusterMap } from '../../../../../support/builders/maps.js';
import { FakeClient, fastForwardClock, kvctl } from '../../../../../support/fakes/fake-client.js';

const bucket = {
  ...normalizeBucket({ id: bucketId(2), name: 'carts', mode: 'leaderless' }),
  merging: { kind: 'siblings', writeQuorum: 2, readQuorum: 2, isStrict: false },
  mirror: { from: 'paris', bucket: 'carts' },
} as const;
const map = aClusterMap([nodeId('n1')], [], { buckets: [bucket] });

type Said = readonly [node: string, confirmed: number, copied?: number] | undefined;

/** The last status repeats. */
async function promote(...statuses: Said[]) {
  const client = new FakeClient();
  client.onManage = ({ op }) => (op === 'map' ? { map } : { done: true, epoch: 10, bucket });
  client.get = async () => {
    const said = statuses.length > 1 ? statuses.shift() : statuses[0];
    if (said === undefined) return undefined;
    const [node, confirmed, copied] = said;
    const status = { node, confirmed, saidMs: 1, wholeMs: 1, isCopying: copied !== undefined, changes: copied ?? 0 };
    return { value: Buffer.from(encodeStatus(status)), revision: 1, consistency: 'linearizable', maybeStale: false };
  };
  return kvctl(['mirror', 'promote', 'carts', '--cluster', 'test'], { client, clock: fastForwardClock() });
}

test('a mirror is promoted though another node takes it over meanwhile', async (t) => {
  t.is((await promote(['n1', 7], ['n2', 1], ['n2', 3])).code, 0);
});

test('a mirror is promoted though its node reconnects to the source meanwhile', async (t) => {
  t.is((await promote(['n1', 7], ['n1', 1], ['n1', 3])).code, 0);
});

test('a mirror is promoted though no node was following at first', async (t) => {
  t.is((await promote(undefined, ['n1', 1], ['n1', 3])).code, 0);
});

test('what the next node confirmed before it was first seen does not count', async (t) => {
  t.not((await promote(['n1', 1], ['n2', 7], ['n2', 8])).code, 0);
});

test('a promotion waits for as long as the first copy advances', async (t) => {
  const copying = Array.from({ length: 200 }, (_, changes): Said => ['n1', 0, changes]);
  t.is((await promote(...copying, ['n1', 1], ['n1', 2])).code, 0);
});

test('a promotion gives up on a copy that stalls', async (t) => {
  t.regex((await promote(['n1', 0, 5])).err, /cannot confirm that the mirror has caught up/);
});
