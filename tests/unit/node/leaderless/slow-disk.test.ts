/** Goal: under a memory limit, no leaderless write piles up behind a slow disk. Method: fake replicas and peers. */
import test from '#ava';
import { ByteWriter, nodeId, shardId } from '../../../../src/base/index.js';
import { SyncClient } from '../../../../src/node/leaderless/anti-entropy/sync-client.js';
import { LargeObjectAdmission } from '../../../../src/node/leaderless/coordinator/large-objects.js';
import { UpdateReceiver } from '../../../../src/node/leaderless/coordinator/update-receiver.js';
import { NodeClock } from '../../../../src/node/leaderless/crdt/node-clock.js';
import { recordReaderOf } from '../../../../src/node/leaderless/crdt/record-reader.js';
import { emptyVector } from '../../../../src/node/leaderless/crdt/version-vector.js';
import { PeerRequest, type PeerRequestHandler } from '../../../../src/node/leaderless/nodes/peers.js';
import { encodeUpdateBatch } from '../../../../src/node/leaderless/replicas/update-batch.js';
import { OperationKind } from '../../../../src/protocol/wire/index.js';
import { fakeLeaderlessContext } from '../../../support/fakes/contexts.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

function receive(request: PeerRequest, hasMemory: boolean): readonly string[] {
  const events: string[] = [];
  const handlers = new Map<PeerRequest, PeerRequestHandler>();
  new UpdateReceiver(
    fakeLeaderlessContext({
      acceptsUpdate: () => hasMemory,
      peers: { registerHandler: handlers.set.bind(handlers) },
      preferenceList: { shardCount: 1 },
      journal: { afterDurable: (done: () => void) => done() },
      localReplicas: {
        applyUpdateBatch(_batch: unknown, _encoded: Buffer, _shardCount: number, done: () => void) {
          events.push('stored');
          done();
        },
      },
    }),
  );
  const writer = new ByteWriter();
  writer.uint53(0);
  writer.lengthPrefixed(encodeUpdateBatch({ shardId: shardId(1), seenDots: emptyVector, items: [] }));
  const origin = { shardCount: 1, refuse: () => events.push('refused') };
  handlers.get(request)?.(nodeId('n2'), recordReaderOf(writer.finish()), () => events.push('acknowledged'), origin);
  return events;
}

test('an update is dropped without a response while the node has no memory for it', (t) => {
  for (const request of [PeerRequest.Store, PeerRequest.StoreDeferred]) {
    t.deepEqual(receive(request, true), ['stored', 'acknowledged']);
    t.deepEqual(receive(request, false), []);
  }
});

test('a coordinator refuses writes while its disk is behind', (t) => {
  const reasonIf = (isBehind: boolean): string | undefined =>
    new LargeObjectAdmission({
      clock: new VirtualClock(),
      store: { pendingWriteBytes: 0 } as never,
      maxPendingWriteBytes: 10,
      memory: { writeRefusalReason: () => undefined, isDiskBehind: () => isBehind },
    }).busyReason({ operation: { kind: OperationKind.Put } } as never);
  t.is(reasonIf(false), undefined);
  t.regex(reasonIf(true) ?? '', /keeping up/);
});

test('a sync fetches nothing while the disk is behind, and goes on afterwards', async (t) => {
  const clock = new VirtualClock();
  let isBehind = true;
  const requests: PeerRequest[] = [];
  const syncClient = new SyncClient({
    ...fakeLeaderlessContext({
      clock,
      isDiskBehind: () => isBehind,
      peers: { sendRequest: (_node, request) => void requests.push(request) },
    }),
    maxBytesPerSecond: () => Number.POSITIVE_INFINITY,
    clockOf: () => new NodeClock(),
    onIgnored: () => {},
  });
  syncClient.scheduleSync({ shardId: shardId(1), state: { clock: { includes: () => false } } } as never, nodeId('n2'));
  await clock.advance(5000);
  t.deepEqual(requests, []);
  isBehind = false;
  await clock.advance(5000);
  t.deepEqual(requests, [PeerRequest.MissingDots]);
});
