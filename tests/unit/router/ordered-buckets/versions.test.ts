/** Goal: a delete with the option `purge` reaches the nodes as a purge. */
import test from '#ava';
import { OperationKind } from '../../../../src/protocol/wire/index.js';
import { startFixture } from '../../../support/fakes/client-fixture.js';

test('a purge of one key or of several is sent as such', async (t) => {
  const { cluster, client, clock } = await startFixture();
  await clock.until(client.delete('default', 'k', { purge: true }));
  await clock.until(client.deleteMany('default', ['k'], { purge: true }));
  const kinds = cluster.batches.flatMap(({ batch }) => batch.operations.map(({ kind }) => kind));
  t.deepEqual(kinds, [OperationKind.Purge, OperationKind.Purge]);
});
