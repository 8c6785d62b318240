/** Goal: a starting cluster reports its progress in plain words, and one that never starts reports the cause. */
import test from '#ava';
import { newestFeatureLevel, nodeId, RingraftError } from '../../../../src/base/index.js';
import { type LocalState, realSystem, waitUntilReady } from '../../../../src/tools/local-cluster/index.js';
import { aClusterMap } from '../../../support/builders/maps.js';
import { aNode } from '../../../support/builders/statuses.js';
import { fastForwardClock } from '../../../support/fakes/fake-client.js';
import { stubClient } from '../../../support/fakes/stubs.js';

test('nodes that do not listen yet are starting, and the subject appears only in the final error', async (t) => {
  const state: LocalState = {
    cluster: 'main',
    configPath: '',
    source: '',
    brokers: [],
    nodes: [],
    settings: [],
    startedAtMs: 0,
  };
  const silence = new RingraftError('UNREACHABLE', 'nobody listens on _kv.main.map', {
    fields: { subject: '_kv.main.map' },
  });
  const said = new Set<string>();
  const ports = { ...realSystem, clock: fastForwardClock() };
  const ready = waitUntilReady(
    '',
    state,
    () => Promise.reject(silence),
    ports,
    (text) => said.add(text),
  );
  await t.throwsAsync(ready, { message: /has made no progress for 60 s: nobody listens on _kv\.main\.map/ });
  t.deepEqual([...said], ['the nodes are starting']);
});

/** The time that `waitUntilReady` takes for a serving cluster of node n1. */
async function readyAfterMs(
  levelAt = (_nowMs: number): number => newestFeatureLevel,
  statusAt = (_nowMs: number): object => ({}),
  nodeIds = ['n1'],
  onWaiting = (_text: string): void => {},
): Promise<number> {
  const clock = fastForwardClock();
  const startedMs = clock.nowMs();
  const map = aClusterMap(nodeIds.map(nodeId), [], { epoch: 1 });
  const client = stubClient({
    admin: { nodeStatus: async () => ({ ...aNode('n1', []), ...statusAt(clock.nowMs() - startedMs) }) },
    map: async () => ({
      map: { ...map, system: { ...map.system, replicas: [] }, level: levelAt(clock.nowMs() - startedMs) },
      leaders: [],
    }),
    close: async () => {},
  });
  const state = { cluster: 'main', brokers: [], nodes: [{ id: 'n1', pid: 0 }] } as unknown as LocalState;
  const processes = { ...realSystem.processes, isRunning: () => true };
  await waitUntilReady('', state, async () => client, { processes, clock }, onWaiting);
  return clock.nowMs() - startedMs;
}

test('a cluster with data of a lower level is starting until it has level 18', async (t) => {
  const said = new Set<string>();
  const levelAt = (nowMs: number): number => (nowMs < 3000 ? 14 : 18);
  t.is(await readyAfterMs(levelAt, undefined, undefined, (text) => said.add(text)), 3000);
  t.deepEqual([...said], ['the nodes are starting']);
  await t.throwsAsync(
    readyAfterMs(() => 14),
    { message: /no progress .* feature level 14, .* Stop all nodes/ },
  );
});

test('a new cluster is ready only when its JetStream writes keep their order', async (t) => {
  const receiver = { counters: { jetstreamReceiver: 1 }, reception: { role: 'receiver' } };
  const receiverAfter = (earlier: object) => (nowMs: number) => (nowMs < 400 ? { ...receiver, ...earlier } : receiver);
  t.is(await readyAfterMs(undefined, receiverAfter({ reception: undefined })), 400, 'a node does not serve yet');
  t.is(await readyAfterMs(undefined, receiverAfter({ counters: { jetstreamReceiver: 0 } })), 400, 'no receiver');
  const said = new Set<string>();
  await readyAfterMs(undefined, receiverAfter({ reception: undefined }), ['n1'], (text) => said.add(text));
  t.deepEqual([...said], ['choosing the node that receives JetStream writes']);
  t.is(await readyAfterMs(), 0, 'no JetStream');
  const follower = { ...receiver, counters: { jetstreamReceiver: 0 } };
  t.is(await readyAfterMs(undefined, () => follower, ['n1', 'n4']), 0, 'the receiver may not be a local node');
});
