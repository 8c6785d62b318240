/** Goal: the nodes of a cluster start at different nats-servers, whether they have founded it or joined it. */
import test from '#ava';
import { firstServerOf } from '../../../../src/node/daemon/first-server.js';

const nodes = (...ids: string[]) => ids.map((id) => ({ id }));

test('a founder takes its position in the configuration, whatever its name', (t) => {
  const founders = nodes('ash', 'n7', 'elm');
  t.deepEqual(
    founders.map(({ id }) => firstServerOf(id, founders)),
    [0, 1, 2],
  );
});

test('a node that joins, and so lists only itself, goes by the numbers in its name', (t) => {
  t.deepEqual(
    ['n4', 'n12', 'kv-0', 'n1-p2', 'n2-p2', 'oak'].map((id) => firstServerOf(id, nodes(id))),
    [3, 11, -1, 2, 3, undefined],
  );
});
