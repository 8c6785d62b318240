/**
 * Goal: a fault counts only once its effect was observed, stays in the ledger while any part of it is active, and
 * leaves nothing behind. Method: a fake cluster whose links can be set to ignore faults.
 */
import test from '#ava';
import { isRingraftError } from '../../../../src/base/index.js';
import {
  type FaultSpec,
  faultKinds,
  healAll,
  injectFault,
  nodesOf,
  removeFault,
} from '../../../../src/tools/faults/index.js';
import { FakeFaultTarget } from '../../../support/chaos/fake-fault-target.js';

const options = { evidenceTimeoutMs: 1000, requiresEvidence: true };
const split: FaultSpec = { kind: 'split', groups: [['n1', 'n2'], ['n3']] };

test('a partition is verified by messages that no longer arrive, and ends when it is removed', async (t) => {
  const ground = new FakeFaultTarget(3);
  const injection = await injectFault(ground, split, options);
  t.is(injection.id, 'split-1');
  t.is(injection.description, 'split n1,n2 | n3');
  t.regex(injection.evidence ?? '', /nats-n1 -> nats-n3/);
  t.is((await ground.control.probe(1)).filter(({ reached }) => !reached).length, 4);
  t.deepEqual(
    ground.ledger.list().map(({ id }) => id),
    ['split-1'],
  );
  await removeFault(ground, { id: injection.id, spec: split });
  t.true((await ground.control.probe(1)).every(({ reached }) => reached));
  t.deepEqual(ground.ledger.list(), []);
});

test('a fault that cannot be verified is rolled back, and the error says so', async (t) => {
  const ground = new FakeFaultTarget(3);
  ground.appliesLinkFaults = false;
  const error = await t.throwsAsync(injectFault(ground, split, options));
  t.true(isRingraftError(error, 'TIMEOUT'));
  t.regex(error.message, /split n1,n2 \| n3: timed out waiting for it to take effect/);
  t.deepEqual(ground.links, []);
  t.deepEqual(ground.ledger.list(), []);
});

test('a fault that need not be verified stays active', async (t) => {
  const ground = new FakeFaultTarget(3);
  ground.appliesLinkFaults = false;
  const { evidence } = await injectFault(ground, split, { ...options, requiresEvidence: false });
  t.is(evidence, undefined);
  t.is(ground.links.length, 1);
});

test('partitioning links that are already silent proves nothing: CONFLICT', async (t) => {
  const ground = new FakeFaultTarget(3);
  await injectFault(ground, split, options);
  const error = await t.throwsAsync(injectFault(ground, { kind: 'isolate', node: 'n3' }, options));
  t.true(isRingraftError(error, 'CONFLICT'));
  t.is(ground.ledger.list().length, 1);
});

test('processes are killed, paused and restarted, and run again afterwards', async (t) => {
  const ground = new FakeFaultTarget(3);
  for (const spec of [
    { kind: 'kill', node: 'n1' },
    { kind: 'pause', node: 'n2' },
    { kind: 'broker-restart', node: 'n3' },
  ] as const) {
    const { id } = await injectFault(ground, spec, options);
    await removeFault(ground, { id, spec });
  }
  t.deepEqual(ground.actions, [
    'SIGKILL n1',
    'start n1',
    'SIGSTOP n2',
    'SIGCONT n2',
    'SIGTERM nats-n3',
    'start nats-n3',
  ]);
});

test('faults inside one node add up, and the end of one leaves the other', async (t) => {
  const ground = new FakeFaultTarget(3);
  const jump: FaultSpec = { kind: 'clock-jump', node: 'n1', offsetMs: 5000 };
  const { id } = await injectFault(ground, jump, options);
  const full: FaultSpec = { kind: 'disk-full', node: 'n1' };
  ground.pause = async () => void ground.refusedWrites++;
  t.regex((await injectFault(ground, full, options)).evidence ?? '', /^1 write of n1 failed because the disk is full$/);
  t.deepEqual(ground.faultsByNode.get('n1'), { clockOffsetMs: 5000, disk: { full: true } });
  await removeFault(ground, { id, spec: jump });
  t.deepEqual(ground.faultsByNode.get('n1'), { disk: { full: true } });
});

test('a delay is verified by a message that takes that long', async (t) => {
  const ground = new FakeFaultTarget(3);
  const flaky: FaultSpec = { kind: 'flaky', nodes: ['n1', 'n2'], lossShare: 0, delayMs: 80, jitterMs: 0 };
  t.regex((await injectFault(ground, flaky, options)).evidence ?? '', /nats-n1 -> nats-n2 took 81 ms/);
});

test('a slow consumer is one that its server dropped; one that gave up first counts only when the server does not', async (t) => {
  const spec: FaultSpec = { kind: 'slow-consumer', node: 'n1' };
  const patient = { evidenceTimeoutMs: 30_000, requiresEvidence: true };
  const dropped = new FakeFaultTarget(3);
  dropped.control.inject = async () => {
    dropped.drops = { slow: 2, stale: 0, givenUp: 1 };
  };
  t.is((await injectFault(dropped, spec, patient)).evidence, 'nats-n1 dropped 2 connections of n1 as too slow');
  t.true(dropped.nowMs() < 1000);
  const quiet = new FakeFaultTarget(3);
  quiet.control.inject = async () => {
    quiet.drops = { slow: 0, stale: 0, givenUp: 1 };
  };
  t.is((await injectFault(quiet, spec, patient)).evidence, 'n1 received nothing from nats-n1 and disconnected');
  t.true(quiet.nowMs() >= 10_000);
});

test('heal ends the faults that another process left, newest first, and reports what could not be undone', async (t) => {
  const ground = new FakeFaultTarget(3);
  await injectFault(ground, { kind: 'kill', node: 'n1' }, options);
  await injectFault(ground, split, options);
  t.deepEqual((await healAll(ground)).map(({ id }) => id).sort(), ['kill-1', 'split-1']);
  t.deepEqual([ground.links, ground.ledger.list()], [[], []]);
  await injectFault(ground, { kind: 'kill', node: 'n2' }, options);
  await injectFault(ground, split, options);
  ground.processes.start = () => Promise.reject(new Error('no such program'));
  const error = await t.throwsAsync(healAll(ground));
  t.regex(error.message, /kill-1: no such program/);
  t.deepEqual([ground.links, ground.ledger.list().map(({ id }) => id)], [[], ['kill-1']]);
});

test('a fault that the cluster does not support is refused before anything is done', async (t) => {
  const ground = new FakeFaultTarget(3);
  const unknown = await t.throwsAsync(injectFault(ground, { kind: 'kill', node: 'n9' }, options));
  t.regex(unknown.message, /node n9 not found\. The local cluster has n1, n2, n3/);
  const single = Object.assign(new FakeFaultTarget(3), { control: undefined });
  const links = await t.throwsAsync(injectFault(single, split, options));
  t.regex(links.message, /--topology clustered/);
  ground.conditions.set('n1', 'ended');
  t.true(isRingraftError(await t.throwsAsync(injectFault(ground, { kind: 'pause', node: 'n1' }, options)), 'CONFLICT'));
  t.deepEqual([ground.actions, ground.ledger.list()], [[], []]);
});

test('every kind of fault has a unique name, and names its nodes', (t) => {
  t.is(new Set(faultKinds).size, faultKinds.length);
  t.deepEqual(nodesOf(split), ['n1', 'n2', 'n3']);
  t.deepEqual(nodesOf({ kind: 'one-way', from: 'n1', to: 'n2' }), ['n1', 'n2']);
  t.deepEqual(nodesOf({ kind: 'majorities-ring' }), []);
});

test('an added node, which has no broker, is left out of link faults, and is refused as their subject', async (t) => {
  const ground = new FakeFaultTarget(4, 1);
  await injectFault(ground, { kind: 'isolate', node: 'n2' }, options);
  const endpoints = ground.links.flatMap(({ effects }) => effects.map(({ from }) => from));
  t.deepEqual([...new Set(endpoints)].sort(), ['nats-n1', 'nats-n2', 'nats-n3']);
  const refusal = { code: 'BAD_REQUEST', message: /a nats-server for n4.*kvctl up --topology clustered/ };
  await t.throwsAsync(injectFault(ground, { kind: 'isolate', node: 'n4' }, options), refusal);
  t.is((await injectFault(ground, { kind: 'pause', node: 'n4' }, options)).id, 'pause-1');
});
