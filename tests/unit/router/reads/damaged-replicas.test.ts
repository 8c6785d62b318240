/**
 * Goal: a replica that cannot read a key does not fail reads that query several replicas. Method: fake nodes on a
 * virtual clock.
 */
import test from '#ava';
import { isRingraftError, type NodeId } from '../../../../src/base/index.js';
import { rejectionOf, startFixture } from '../../../support/fakes/client-fixture.js';
import { refusal, result } from '../../../support/fakes/fake-cluster.js';

async function clusterWhere(areDamaged: readonly string[]) {
  const fixture = await startFixture({ shards: 1 });
  const { cluster } = fixture;
  cluster.script = ({ requestId, level }, node) => {
    if (areDamaged.includes(node)) return refusal(requestId, 'CORRUPT', { message: 'the state does not read' });
    const replica = {
      replicaId: 1 + cluster.nodes.indexOf(node as NodeId),
      touchedIndex: 0,
      voters: [1, 2, 3],
      outgoing: [],
    };
    return result(requestId, { found: true, value: Buffer.from('good'), revision: 1, servedLevel: level, replica });
  };
  return fixture;
}

for (const consistency of ['one', 'quorum'] as const) {
  test(`level ${consistency}: the others answer for a replica that cannot read the key`, async (t) => {
    const { clock, client } = await clusterWhere(['n2']);
    const startedMs = clock.nowMs();
    for (let read = 0; read < 3; read++) {
      const found = await clock.until(client.get('default', 'k', { consistency }));
      t.is(found?.value.toString(), 'good');
    }
    t.true(clock.nowMs() - startedMs < 100, `${clock.nowMs() - startedMs} ms`);
  });

  test(`level ${consistency}: where no replica can read the key it is CORRUPT, soon`, async (t) => {
    const { clock, client } = await clusterWhere(['n1', 'n2', 'n3']);
    const startedMs = clock.nowMs();
    const error = await rejectionOf(clock, client.get('default', 'k', { consistency }));
    t.true(isRingraftError(error, 'CORRUPT'));
    t.true(clock.nowMs() - startedMs < 200, `${clock.nowMs() - startedMs} ms`);
  });
}
