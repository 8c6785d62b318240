/** Goal: founders agree on one cluster id. Method: a table of the responses that a founder has. */
import test from '#ava';
import { type NodeId, systemRandom } from '../../../../../src/base/index.js';
import { ClusterIdAgreement } from '../../../../../src/node/cluster/bootstrap/founding-id.js';
import type { FoundingResponse } from '../../../../../src/protocol/wire/index.js';
import { aMap, n1, n2, n3 } from '../fake-system.js';

const id = 'a'.repeat(16);
const waiting: FoundingResponse = { founding: 'new', clusterId: null };
const begun: FoundingResponse = { founding: 'founding', clusterId: id };

const founder = (self: NodeId, responses: Record<string, FoundingResponse>) =>
  new ClusterIdAgreement(
    aMap(1, [n3, n1, n2]),
    self,
    new Map(Object.entries(responses) as [NodeId, FoundingResponse][]),
    systemRandom,
  );

test('the first founder generates an id, and does not report it before it is saved', (t) => {
  const first = founder(n1, { n2: waiting, n3: waiting });
  t.regex(first.decide() ?? '', /^[0-9a-f]{16}$/);
  t.is(first.reportedId, undefined);
});

test('a first founder that lost its disk takes back the id that another one has heard', (t) => {
  const clusterId = founder(n2, { n1: begun }).reportedId;
  t.deepEqual(founder(n1, { n2: { founding: 'new', clusterId }, n3: waiting }).decide(), id);
});

test('the others follow the first founder alone', (t) => {
  t.deepEqual(
    [waiting, begun].map((first) => founder(n2, { n1: first, n3: begun }).decide()),
    [undefined, id],
  );
});
