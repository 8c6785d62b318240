/** Goal: `kvctl fault` accepts the syntax of the documentation, and refuses anything else with the valid form. */
import test from '#ava';
import {
  parseDelay,
  parseDirection,
  parseGroups,
  parseLeaderOf,
  parseLossRate,
  parseOffset,
  parseRate,
  undoText,
} from '../../../../../src/tools/cli/commands/fault/fault-arguments.js';
import { FakeLocal } from '../../../../support/fakes/fake-local.js';

const nodes = ['n1', 'n2', 'n3', 'n4', 'n5'];

test('groups are separated by a bar or given as separate arguments; unnamed nodes form the last group', (t) => {
  const halves = [
    ['n1', 'n2'],
    ['n3', 'n4', 'n5'],
  ];
  t.deepEqual(parseGroups(['n1,n2 | n3,n4,n5'], nodes), halves);
  t.deepEqual(parseGroups(['n1,n2|n3,n4,n5'], nodes), halves);
  t.deepEqual(parseGroups(['n1,n2', 'n3, n4,n5'], nodes), halves);
  t.deepEqual(parseGroups(['n1,n2'], nodes), halves);
  t.throws(() => parseGroups(['n1 | n1,n2'], nodes), { message: /n1 is named twice/ });
  t.throws(() => parseGroups(['n1,n2,n3,n4,n5'], nodes), { message: /at least two groups/ });
});

test('a one-way fault has a source and a destination', (t) => {
  t.deepEqual(parseDirection(['n1 -> n2']), ['n1', 'n2']);
  t.deepEqual(parseDirection(['n1->n2']), ['n1', 'n2']);
  t.deepEqual(parseDirection(['n1', 'n2']), ['n1', 'n2']);
  t.deepEqual(parseDirection(['leader-of:3 -> n2']), ['leader-of:3', 'n2']);
  t.throws(() => parseDirection(['n1']), { message: /must name two nodes/ });
  t.throws(() => parseDirection(['n1', 'n2', 'n3']), { message: /must name two nodes/ });
});

test('percentages, delays, rates and offsets are parsed in their usual notations', (t) => {
  t.is(parseLossRate('20%'), 0.2);
  t.is(parseLossRate('0.2'), 0.2);
  t.throws(() => parseLossRate('100%'), { message: /0% to 99%/ });
  t.throws(() => parseLossRate('much'), { message: /0% to 99%/ });
  t.deepEqual(parseDelay('50ms±20ms'), { delayMs: 50, jitterMs: 20 });
  t.deepEqual(parseDelay('50ms+-20ms'), { delayMs: 50, jitterMs: 20 });
  t.deepEqual(parseDelay('1s'), { delayMs: 1000, jitterMs: 0 });
  t.throws(() => parseDelay('10ms±20ms'), { message: /jitter must not exceed the delay/ });
  t.is(parseRate('64KiB/s'), 65_536);
  t.throws(() => parseRate('0'), { message: /at least 1 byte/ });
  t.is(parseOffset('+1h'), 3_600_000);
  t.is(parseOffset('-90s'), -90_000);
  t.is(parseOffset('2m'), 120_000);
  t.is(parseLeaderOf('leader-of:7'), 7);
  t.is(parseLeaderOf('n7'), undefined);
  t.is(undoText({ kind: 'kill', node: 'n1' }, 'kill-1'), 'kvctl fault heal kill-1');
});

test('kill stops a node and restarts it; ls, heal and probe report the current faults', async (t) => {
  const local = new FakeLocal();
  t.teardown(() => local.remove());
  const detached = await local.run(['fault', 'kill', 'n2', '--detach', '-o', 'json']);
  t.is(detached.code, 0, detached.err);
  t.like(JSON.parse(detached.out.toString()), {
    id: 'kill-1',
    fault: { kind: 'kill', node: 'n2' },
    seen: 'the process of n2 has exited',
    undo: 'kvctl fault heal kill-1',
  });
  t.deepEqual(local.signals, ['SIGKILL n2']);
  t.regex((await local.run(['fault', 'ls'])).out.toString(), /kill-1\s+kill n2/);
  t.is((await local.run(['fault', 'heal', 'kill-9'])).code, 3);
  t.is((await local.run(['fault', 'heal'])).out.toString(), 'healed kill-1\n');
  t.true(local.isNodeRunning('n2'));
  t.regex((await local.run(['fault', 'ls'])).err, /no active faults/);
  const lasting = await local.run(['fault', 'kill', 'leader-of:7', '--for', '1s']);
  t.is(lasting.code, 0, lasting.err);
  t.regex(
    lasting.out.toString(),
    /kill-1: kill n1\nseen: {2}the process of n1 has exited\nundo: [^\n]*\nhealed kill-1\n$/,
  );
});

test('link faults are refused when all nodes share one nats-server', async (t) => {
  const local = new FakeLocal();
  t.teardown(() => local.remove());
  for (const argv of [['split', 'n1'], ['probe'], ['disk-full', 'n1'], ['clock-jump', 'n1', '+1h']]) {
    const { code, err } = await local.run(['fault', ...argv]);
    t.is(code, 2, argv.join(' '));
    t.regex(err, /--topology clustered/, argv.join(' '));
  }
  t.is((await local.run(['fault', 'flaky', 'n1', 'n2'])).code, 2);
  t.is((await local.run(['fault', 'kill', 'n9'])).code, 2);
  t.is((await local.run(['fault', 'kill', 'leader-of:99'])).code, 1);
  t.is((await local.run(['fault', 'kill', 'n1', '--for', '1s', '--detach'])).code, 2);
});

test('one-way and split read all their operands', async (t) => {
  const local = new FakeLocal();
  t.teardown(() => local.remove());
  const [separate, joined] = [['n1', 'n2'], ['n1 -> n2']];
  t.is(
    (await local.run(['fault', 'one-way', ...separate])).err,
    (await local.run(['fault', 'one-way', ...joined])).err,
  );
  t.is((await local.run(['fault', 'split', 'n1', 'n1'])).err, (await local.run(['fault', 'split', 'n1|n1'])).err);
});
