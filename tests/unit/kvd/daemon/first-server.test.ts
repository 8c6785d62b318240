/** Goal: the nodes of a cluster start at different nats-servers, whether they have founded it or joined it. */
import test from '#ava';
import { firstServerOf } from '../../../../src/kvd/daemon/first-server.js';

const nodes = (...ids: string[]) => ids.map((id) => ({ id }));

test('a founder takes its position in the configuration, whatever its name', (t) => {
  const founders = nodes('ash', 'n7', 'elm', 'elm-p2');
  t.deepEqual(
    founders.map(({ id }) => firstServerOf(id, founders)),
    [0, 1, 2, 3],
  );
});

test('a founder counts only those of its region, whose servers it lists', (t) => {
  const founders = ['eu', 'us', 'eu', 'us'].map((region, index) => ({ id: `n${index + 1}`, region }));
  t.deepEqual(
    founders.map(({ id }) => firstServerOf(id, founders)),
    [0, 0, 1, 1],
  );
});

test('further processes start at the server of their machine', (t) => {
  const founders = nodes('ash', 'elm', 'oak');
  t.deepEqual(
    founders.map(({ id }) => firstServerOf(`${id}-p2`, founders)),
    [0, 1, 2],
  );
});

test('a node that joins, and so lists only itself, goes by the number that ends its name', (t) => {
  t.deepEqual(
    ['n4', 'n12', 'kv-0', 'n4-p2', 'oak', 'oak-p2', 'ec2-oak'].map((id) => firstServerOf(id, nodes(id))),
    [3, 11, -1, 3, undefined, undefined, undefined],
  );
});

test('a node that joins a region chooses at random, because n4, n7 and n10 may be all of that region', (t) => {
  const joiner = { id: 'n4', region: 'eu' };
  t.is(firstServerOf('n4', [joiner]), undefined);
});
