/** Goal: a chaos run does what its options say, and invalid options are rejected with the valid choices. */
import test from '#ava';
import { faultKinds } from '../../../../src/tools/faults/index.js';
import { parseChaosFlags } from '../../chaos/options.js';

const parse = (...args: readonly string[]) => parseChaosFlags(args, () => 42);

test('the default is two minutes of all fault kinds on five nodes, with a random seed', (t) => {
  t.like(parse(), { seconds: 120, seed: 42, nodes: 5, replication: 3, shards: 16, backend: 'proxy', json: false });
  t.deepEqual(parse()?.faultKinds, faultKinds);
  t.is(parse()?.speed, 'enforce');
  t.is(parse('--speed', 'report')?.speed, 'report');
  t.is(parse('--help'), undefined);
});

test('options are parsed, and a duration may have a unit', (t) => {
  const flags = parse('--seconds', '5m', '--seed', '7', '--faults', 'kill, pause', '--nodes', '3', '-o', 'json');
  t.like(flags, { seconds: 300, seed: 7, faultKinds: ['kill', 'pause'], nodes: 3, json: true });
  t.like(parse('--leaders', 'packed'), { leaders: 'packed', nodes: 3, replication: 3 });
});

for (const [args, message] of [
  [['--faults', 'meteor'], /there is no meteor; there are split/],
  [['--workloads', 'nothing'], /there is no nothing; there are register/],
  [['--nodes', '2'], /--nodes .* at least 3/],
  [['--seed', '1.5'], /--seed .* whole number/],
  [['--replication', '4'], /--replication is 1, 3 or 5/],
  [['--nodes', '3', '--replication', '5'], /at most the number of nodes/],
  [['--leaders', 'packed', '--nodes', '5'], /requires as many replicas as nodes/],
  [['--backend', 'magic'], /proxy or netns/],
  [['--speed', 'fast'], /--speed is enforce or report/],
  [['-o', 'xml'], /json or table/],
  [['--unknown'], /Unknown option/],
] as const) {
  test(`refused: ${args.join(' ')}`, (t) => {
    t.throws(() => parse(...args), { code: 'BAD_REQUEST', message });
  });
}
