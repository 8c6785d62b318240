/** Goal: a comparison that only ordered buckets have never reaches the log for another bucket. */
import test from '#ava';
import { bucketId, emptyBytes, nodeId, type ShardId, toStoredKey } from '../../../../../../src/base/index.js';
import { LocalMap } from '../../../../../../src/node/multiraft/map/local-map.js';
import { TransactionStepValidator } from '../../../../../../src/node/multiraft/operations/validation/step-validator.js';
import { initHash } from '../../../../../../src/protocol/ring/index.js';
import {
  Branch,
  ComparedPart,
  ComparisonOperator,
  encodeTransactionStep,
  type MapBucket,
  OperationKind,
  StepKind,
} from '../../../../../../src/protocol/wire/index.js';
import { aBucket, aClusterMap, aMapShard } from '../../../../../support/builders/maps.js';
import { putOperation } from '../../../../../support/builders/put-operation.js';
import { fakeHostContext } from '../../../../../support/fakes/contexts.js';

await initHash();

function refusalIn(bucket: MapBucket): string | undefined {
  const [shardId, nodes] = [1 as ShardId, [nodeId('n1')]];
  const shard = aMapShard({ id: shardId, arcStart: 0, arcEnd: 2 ** 32 }, nodes);
  const localMap = new LocalMap(aClusterMap(nodes, [shard], { buckets: [bucket] }));
  const deps = { localMap, clock: { ttlSkewMarginMs: 0 }, store: { isDropped: () => false } };
  const name = { bucketId: bucket.id, key: toStoredKey(bucket, Buffer.from('key')) };
  const compared = { part: ComparedPart.LastRevision, operator: ComparisonOperator.Equal, revision: 0 };
  const value = encodeTransactionStep({
    kind: StepKind.Transact,
    attempt: emptyBytes,
    home: null,
    branch: Branch.None,
    comparisons: [{ ...name, ...compared, value: emptyBytes }],
    thenDo: [],
    elseDo: [],
    keys: [],
    attempts: [],
    requestClient: emptyBytes,
    requestSequence: 0,
    notAfterMs: 0,
    maxJsonBytes: 0,
    othersHold: false,
    othersThen: [],
    othersElse: [],
  });
  const operation = putOperation({ ...name, kind: OperationKind.Transaction, value, maxOldValueBytes: 1000 });
  return new TransactionStepValidator(fakeHostContext(deps)).validateAndComplete({ operation }, shardId, 1)?.message;
}

test('the last revision of a key is compared only in an ordered bucket', (t) => {
  t.is(refusalIn(aBucket({ id: bucketId(1), ordered: true })), undefined);
  t.regex(refusalIn(aBucket({ id: bucketId(1) })) ?? 'accepted', /is not ordered/);
});
