/**
 * Goal: admin commands about nodes are sent once and as typed, and `--wait` follows the manager's reports until the
 * work is done.
 */
import test from '#ava';
import { RingraftError } from '../../../../../../src/base/index.js';
import type { ClusterView, ManagerRequest, NodeStatus, NodeView } from '../../../../../../src/protocol/wire/index.js';
import { aNodeView, aView, fakeManager, threeNodes } from '../../../../../support/builders/views.js';
import { FakeClient, type FakeRunOptions, fastForwardClock, kvctl } from '../../../../../support/fakes/fake-client.js';

const nowhere = ['--cluster', 'test', '--server', 'nats://a:1', '--state-dir', '/nonexistent'];

const node = (argv: readonly string[], client: FakeClient, options: FakeRunOptions = {}) =>
  kvctl(['node', ...argv, ...nowhere], { client, clock: fastForwardClock(), ...options });

const ordersOf = (client: FakeClient): readonly object[] =>
  client.calls.filter(({ method, bucket }) => method === 'manage' && bucket !== 'view').map(({ options }) => options);

function clientWith(...turns: Parameters<typeof fakeManager>): FakeClient {
  const client = new FakeClient();
  client.onManage = fakeManager(...turns);
  return client;
}

const viewWith = (fields: Partial<NodeView>, more: Partial<ClusterView> = {}): ClusterView =>
  aView([aNodeView('n1'), aNodeView('n2', fields), aNodeView('n3')], more);

const draining = (replicas: number, leaving: number): ClusterView =>
  viewWith({ condition: 'draining', replicas, leaving });

const drained = viewWith({ condition: 'drained', replicas: 0 });

test('drain, recommission and set send one admin command and print the epoch', async (t) => {
  for (const [argv, request, said] of [
    [
      ['drain', 'n2'],
      { op: 'drain', node: 'n2' },
      'n2 is being drained. To wait until it can be stopped, add --wait\n',
    ],
    [['recommission', 'n2'], { op: 'recommission', node: 'n2' }, 'n2 is back in service\n'],
    [
      ['set', 'n2', '--weight', '2', '--zone', 'b'],
      { op: 'setNode', node: 'n2', weight: 2, zone: 'b' },
      'n2: weight 2, zone b\n',
    ],
    [['set', 'n2', '--weight', '0.5'], { op: 'setNode', node: 'n2', weight: 0.5 }, 'n2: weight 0.5\n'],
  ] as const) {
    const client = clientWith([aView(threeNodes())]);
    const { code, out, err } = await node(argv, client);
    t.is(code, 0, err);
    t.is(out.toString(), said);
    t.deepEqual(ordersOf(client), [request]);
    const json = JSON.parse((await node([...argv, '-o', 'json'], client)).out.toString());
    t.like(json, { node: 'n2', epoch: 43 });
  }
});

test('drain --wait shows what is left until the node is drained, and survives a manager failover', async (t) => {
  const client = clientWith([
    draining(2, 2),
    draining(0, 3),
    new RingraftError('NO_LEADER', 'an election'),
    new RingraftError('TIMEOUT', 'slow'),
    new RingraftError('UNREACHABLE', 'a network'),
    draining(0, 1),
    draining(0, 0),
    drained,
  ]);
  const { code, out, err } = await node(['drain', 'n2', '--wait'], client);
  t.is(code, 0, err);
  t.deepEqual(ordersOf(client), [{ op: 'drain', node: 'n2' }]);
  t.is(out.toString(), 'n2 is drained: it may be stopped now\n');
  t.deepEqual(err.trimEnd().split('\n'), [
    'draining n2    0 %  0 of 4 replicas',
    'draining n2   20 %  1 of 4 replicas',
    'draining n2   20 %  1 of 4 replicas  waiting for a manager to be elected',
    'draining n2   20 %  1 of 4 replicas  waiting for a response (TIMEOUT)',
    'draining n2   20 %  1 of 4 replicas  waiting for a response (UNREACHABLE)',
    'draining n2   70 %  3 of 4 replicas',
    'draining n2  100 %  4 of 4 replicas',
  ]);
});

test('drain --wait -o json reserves standard output for the result', async (t) => {
  const { out } = await node(['drain', 'n2', '--wait', '-o', 'json'], clientWith([draining(1, 0), drained]));
  t.deepEqual(JSON.parse(out.toString()), { node: 'n2', epoch: 43, condition: 'drained' });
});

/** A drain of 4 replicas of 100 MB, of which n3 receives 10 MB a second, on top of what it had received before. */
async function measuredDrain(isOld: boolean, ...argv: readonly string[]) {
  const clock = fastForwardClock();
  const startMs = clock.nowMs();
  const copies = (): number => Math.min(4, (clock.nowMs() - startMs) / 10_000);
  const client = new FakeClient();
  client.onManage = ({ op }) => {
    if (op !== 'view') return { done: true, epoch: 43 };
    const left = 4 - Math.floor(copies());
    return { view: left === 0 ? drained : { ...draining(left, 0), waitingMoves: left } };
  };
  client.statusOf = (nodeId) => {
    if (nodeId === 'n2') throw new RingraftError('TIMEOUT', 'slow');
    const received = nodeId === 'n3' ? 7 + copies() : 0;
    const counters = { snapshotBytesReceived: Math.round(received * 1e8), snapshotsInstalled: Math.floor(received) };
    const sending = nodeId === 'n1' && !isOld ? { sendingSnapshots: [{ part: copies() % 1 }] } : {};
    return { nodeId, startedAtMs: 1, counters, ...sending } as unknown as NodeStatus;
  };
  const { code, out, err } = await node(['drain', 'n2', '--wait', ...argv], client, { clock });
  return { code, out: out.toString(), lines: err.trimEnd().split('\n') };
}

test('drain --wait shows the bytes copied, their rate and the time left', async (t) => {
  const { code, lines } = await measuredDrain(false);
  t.is(code, 0);
  t.is(lines[1], 'draining n2    0 %  0 of 4 replicas  10.0 MB copied, 10.0 MB/s, about 39.0 s left');
  t.is(lines.at(-1), 'copied 400.0 MB in 40.0 s, 10.0 MB/s');
  t.true(lines.length < 16, 'a log gets a line every few seconds');
});

test('the line for a replica that has moved has current figures', async (t) => {
  const { lines } = await measuredDrain(false);
  for (const moved of [1, 2, 3]) {
    const stats = `${moved} of 4 replicas  ${moved}00.0 MB copied, 10.0 MB/s, about ${4 - moved}0.0 s left`;
    t.is(lines.find((line) => line.includes(`${moved} of 4`))?.slice(-stats.length), stats);
  }
});

test('without a report on a running snapshot, the time left is shown once a replica has moved', async (t) => {
  const { lines } = await measuredDrain(true);
  t.is(lines[1], 'draining n2    0 %  0 of 4 replicas  10.0 MB copied, 10.0 MB/s');
  t.regex(
    lines.find((line) => line.includes('left')) ?? '',
    /1 of 4 replicas {2}100.0 MB copied, 10.0 MB\/s, about 30/,
  );
});

test('drain --wait -o json has the progress as JSON lines on standard error, and the totals in its result', async (t) => {
  const { out, lines } = await measuredDrain(false, '-o', 'json');
  t.deepEqual(JSON.parse(out).copied, { bytes: 4e8, bytesPerSecond: 1e7, seconds: 40 });
  t.deepEqual(JSON.parse(lines[1] as string), { bytes: 1e7, bytesPerSecond: 1e7, bytesLeft: 39e7, secondsLeft: 39 });
});

test('the reason why a drain is blocked is reported once', async (t) => {
  const stuck = viewWith({ condition: 'draining', liveness: 'dead' }, { problems: ['shard 3 has nowhere to go'] });
  const { err } = await node(['drain', 'n2', '--wait'], clientWith([stuck, stuck, stuck, drained]));
  t.is(err.match(/problem: shard 3 has nowhere to go/g)?.length, 1);
  t.regex(err, /the node is unreachable/);
});

test('--wait-timeout ends the wait, not the drain', async (t) => {
  const { code, err } = await node(['drain', 'n2', '--wait-timeout', '3s'], clientWith([draining(1, 1)]));
  t.is(code, 6);
  t.regex(
    err,
    /TIMEOUT: outcome unknown \(.*\): timed out after 3s: node n2 still has replicas; the drain continues in the background/,
  );
  const silent = clientWith([new RingraftError('NO_LEADER', 'gone')]);
  t.is((await node(['drain', 'n2', '--wait-timeout', '3s'], silent)).code, 6, 'nor does silence make it longer');
});

test('Ctrl-C while waiting gives exit code 130, and the command stays in effect', async (t) => {
  for (const [argv, turn, said] of [
    [
      ['drain', 'n2', '--wait'],
      draining(1, 1),
      /n2 is still being drained\. To cancel, run `kvctl node recommission n2`/,
    ],
    [
      ['decommission', 'n2', '--wait'],
      draining(1, 1),
      /n2 is still being drained\. Run this command again to remove it/,
    ],
  ] as const) {
    const interrupt = new AbortController();
    let polls = 0;
    const client = new FakeClient();
    const respond = fakeManager([turn], ({ op }) => {
      if (op === 'decommission') throw new RingraftError('BUSY', 'it holds replicas');
      return { done: true, epoch: 43 };
    });
    client.onManage = (request) => {
      if (request.op === 'view' && ++polls === 3) interrupt.abort();
      return respond(request);
    };
    const { code, out, err } = await node(argv, client, { signal: interrupt.signal });
    t.is(code, 130);
    t.regex(err, said);
    t.is(out.length, 0);
    t.is(client.closeCount, 1);
  }
});

test('Ctrl-C does not wait for a response that never comes', async (t) => {
  const interrupt = new AbortController();
  const client = new FakeClient();
  client.onManage = ({ op }) => {
    if (op !== 'view') return { done: true, epoch: 43 };
    setImmediate(() => interrupt.abort());
    return new Promise(() => {});
  };
  const { code, err } = await node(['drain', 'n2', '--wait'], client, { signal: interrupt.signal });
  t.is(code, 130);
  t.regex(err, /stopped waiting, but n2 is still being drained/);
});

test('a drain that is cancelled meanwhile is a conflict, but is done if the node was removed', async (t) => {
  const back = await node(['drain', 'n2', '--wait'], clientWith([draining(1, 1), viewWith({})]));
  t.is(back.code, 4);
  t.regex(back.err, /the drain of n2 was cancelled/);
  const gone = await node(['drain', 'n2', '--wait'], clientWith([draining(1, 0), aView([aNodeView('n1')])]));
  t.is(gone.code, 0);
});

/** Refuses to remove n2 until it has received `times` requests. */
function removingAt(times: number): { readonly onOrder: (request: ManagerRequest) => { done: true; epoch: number } } {
  let asked = 0;
  return {
    onOrder() {
      if (++asked < times) throw new RingraftError('BUSY', 'it holds replicas');
      return { done: true, epoch: 50 };
    },
  };
}

test('decommission of a node that holds nothing is done at once', async (t) => {
  const client = clientWith([aView(threeNodes())]);
  const { code, out } = await node(['decommission', 'n2', '--force'], client);
  t.is(code, 0);
  t.is(out.toString(), 'n2 was removed from the cluster\n');
  t.deepEqual(ordersOf(client), [{ op: 'decommission', node: 'n2', force: true }]);
});

test('decommission without --wait of a node that holds data says how to proceed, with exit code 1', async (t) => {
  const client = clientWith([draining(3, 0)], removingAt(99).onOrder);
  const { code, err } = await node(['decommission', 'n2'], client);
  t.is(code, 1);
  t.regex(
    err,
    /^kvctl: BUSY: n2 still has replicas, and is now being drained\. To wait and then remove it, run `kvctl node decommission n2 --wait`/,
  );
  t.is(ordersOf(client).length, 1);
});

test('decommission --wait drains, and removes only when nothing is left', async (t) => {
  const client = clientWith([draining(2, 0), draining(0, 1), drained, drained], removingAt(3).onOrder);
  const { code, out, err } = await node(['decommission', 'n2', '--wait', '-o', 'json'], client);
  t.is(code, 0, err);
  t.deepEqual(JSON.parse(out.toString()), { node: 'n2', epoch: 50, removed: true });
  t.is(ordersOf(client).length, 3, 'first, and for each view in which it held nothing');
  t.regex(err, /draining n2 {2}100 % {2}2 of 2 replicas\n$/);
});

test('decommission --wait succeeds if another client removed the node, and fails if one recommissioned it', async (t) => {
  const gone = await node(
    ['decommission', 'n2', '--wait'],
    clientWith([draining(1, 0), aView([aNodeView('n1')], { epoch: 60 })], removingAt(9).onOrder),
  );
  t.is(gone.code, 0);
  t.regex(gone.out.toString(), /n2 was removed/);
  const back = await node(['decommission', 'n2', '--wait'], clientWith([viewWith({})], removingAt(9).onOrder));
  t.is(back.code, 4);
});

test('invalid arguments give exit code 2, and nothing is sent', async (t) => {
  for (const argv of [
    ['drain'],
    ['drain', 'N2'],
    ['drain', 'n2', 'n3'],
    ['drain', 'n2', '--wait-timeout', 'soon'],
    ['recommission'],
    ['decommission', 'not a node'],
    ['set', 'n2'],
    ['set', 'n2', '--weight', '0'],
    ['set', 'n2', '--weight', '1001'],
    ['set', 'n2', '--weight', 'heavy'],
    ['set', 'n2', '--zone', 'Zone B'],
  ]) {
    const client = clientWith([aView(threeNodes())]);
    const { code, err } = await node(argv, client);
    t.is(code, 2, argv.join(' '));
    t.regex(err, /^kvctl: .+/);
    t.deepEqual(client.calls, []);
  }
});

test('a refusal by the manager gives its exit code, also with --wait', async (t) => {
  for (const argv of [
    ['drain', 'n9', '--wait'],
    ['recommission', 'n9'],
    ['decommission', 'n9', '--wait'],
  ]) {
    const client = clientWith([aView(threeNodes())], () => {
      throw new RingraftError('BAD_REQUEST', 'there is no node n9');
    });
    const { code, err } = await node(argv, client);
    t.is(code, 2);
    t.is(err, 'kvctl: BAD_REQUEST: there is no node n9\n');
    t.is(ordersOf(client).length, 1);
  }
});

test('every command of the group has help with examples', async (t) => {
  for (const name of ['ls', 'drain', 'recommission', 'decommission', 'set', 'add', 'start', 'stop', 'restart']) {
    const { code, out } = await kvctl(['node', name, '--help']);
    t.is(code, 0);
    t.regex(out.toString(), new RegExp(`kvctl node ${name}\\b.*Examples:.*kvctl node `, 's'), name);
  }
});
