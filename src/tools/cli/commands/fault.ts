/** kvctl fault: the faults that can be injected, `heal` and `ls`, and the list of all subcommands in help order. */
import { join } from 'node:path';
import { formatDuration, packageRoot, RingraftError } from '../../../base/index.js';
import { describeFault, healAll, removeFault } from '../../faults/index.js';
import { type Arguments, flag, operand, operands, option, optionalOperand } from '../frame/arguments.js';
import { type CliCommand, type CommandExample, defineCommand } from '../frame/command.js';
import type { Context } from '../frame/context.js';
import { durationMs } from '../options/parsers.js';
import {
  parseDelay,
  parseDirection,
  parseGroups,
  parseLossRate,
  parseOffset,
  parseRate,
  undoText,
} from './fault/fault-arguments.js';
import { defineFault, faultTargetOf, resolveNode } from './fault/fault-injection.js';
import { probe } from './fault/probe.js';

const nodeOperand = operand('Node name, or leader-of:SHARD');

/**
 * The operands of a fault that affects the link between two nodes, in both directions. The names are in capitals because
 * yargs would merge `b` with the option `-b`.
 */
const nodePair = { a: { ...nodeOperand, name: 'A' }, b: { ...nodeOperand, name: 'B' } };

const resolveNodePair = async (
  context: Context,
  { a, b }: Arguments<typeof nodePair>,
): Promise<readonly [string, string]> => [await resolveNode(context, a), await resolveNode(context, b)];

/** Defines a fault that needs nothing but its node. The example consists of its arguments and its effect. */
const nodeFault = (
  kind: 'isolate' | 'bridge' | 'slow-consumer' | 'kill' | 'pause' | 'broker-restart' | 'disk-full',
  describe: string,
  [exampleArgs, effect]: CommandExample,
): CliCommand =>
  defineFault({
    name: kind,
    describe,
    args: { node: nodeOperand },
    examples: [[`kvctl fault ${kind} ${exampleArgs}`, effect]],
    specOf: async (context, { node }) => ({ kind, node: await resolveNode(context, node) }),
  });

const split = defineFault({
  name: 'split',
  describe: 'Partition the nodes into isolated groups',
  args: { groups: operands('The groups, such as "n1,n2 | n3,n4,n5"', { isRequired: true }) },
  examples: [
    ['kvctl fault split "n1,n2 | n3,n4,n5" --for 10s', 'isolate a minority of two for ten seconds'],
    ['kvctl fault split n1,n2', 'the remaining nodes form the other group'],
  ],
  specOf(context, { groups }) {
    const { nodes, hosts, control } = faultTargetOf(context);
    return { kind: 'split', groups: parseGroups(groups, control === undefined ? nodes : hosts) };
  },
});

const isolate = nodeFault('isolate', 'Partition one node from all other nodes', [
  'leader-of:7 --for 10s',
  'isolate the current leader of shard 7',
]);

const bridge = nodeFault('bridge', 'Partition into two halves that share one node', [
  'n3',
  'n1,n2 and n4,n5 reach n3, but not each other',
]);

const majoritiesRing = defineFault({
  name: 'majorities-ring',
  describe: 'Partition so that each node reaches a different majority',
  args: {},
  examples: [['kvctl fault majorities-ring --for 20s', 'works best with five nodes']],
  specOf: () => ({ kind: 'majorities-ring' }),
});

const oneWay = defineFault({
  name: 'one-way',
  describe: 'Block traffic between two nodes in one direction',
  args: { direction: operands('"n1 -> n2", or n1 n2', { isRequired: true }) },
  examples: [['kvctl fault one-way "n1 -> n2"', 'n2 receives nothing from n1, but n1 still receives from n2']],
  async specOf(context, { direction }) {
    const [from, to] = parseDirection(direction);
    return { kind: 'one-way', from: await resolveNode(context, from), to: await resolveNode(context, to) };
  },
});

const flaky = defineFault({
  name: 'flaky',
  describe: 'Add packet loss and latency between two nodes',
  args: {
    ...nodePair,
    loss: option('Packet loss rate', { default: '0%', parse: parseLossRate }),
    delay: option('Added latency: 50ms, or 50ms±20ms with jitter', { default: '0ms', parse: parseDelay }),
  },
  examples: [['kvctl fault flaky n1 n2 --loss 20% --delay 50ms±20ms', 'TCP retransmits, so loss appears as delay']],
  async specOf(context, args) {
    const { delay, loss: lossShare } = args;
    if (delay.delayMs === 0 && lossShare === 0)
      throw new RingraftError('BAD_REQUEST', 'flaky requires --loss or --delay, such as --loss 20% or --delay 50ms');
    return { kind: 'flaky', nodes: await resolveNodePair(context, args), lossShare, ...delay };
  },
});

const throttle = defineFault({
  name: 'throttle',
  describe: 'Limit the bandwidth between two nodes',
  args: {
    ...nodePair,
    rate: option('Bytes per second in each direction, such as 64KiB', { isRequired: true, parse: parseRate }),
  },
  examples: [['kvctl fault throttle n1 n2 --rate 64KiB', 'simulate a slow link']],
  async specOf(context, args) {
    const bytesPerSecond = args.rate;
    return { kind: 'throttle', nodes: await resolveNodePair(context, args), bytesPerSecond };
  },
});

const reset = defineFault({
  name: 'reset',
  describe: 'Reset the connections between two nodes once; they reconnect automatically',
  args: nodePair,
  specOf: async (context, args) => ({ kind: 'reset', nodes: await resolveNodePair(context, args) }),
});

const slowConsumer = nodeFault(
  'slow-consumer',
  'Make a node a NATS slow consumer: stall delivery until its nats-server disconnects it',
  ['n1', 'takes effect only under write load'],
);

const kill = nodeFault('kill', 'Kill a node with SIGKILL; healing restarts it', [
  'n2 --for 5s',
  'down for five seconds',
]);

const pause = nodeFault('pause', 'Suspend a node with SIGSTOP; healing resumes it', [
  'n2 --for 5s',
  'simulate a long garbage collection pause',
]);

const brokerRestart = nodeFault('broker-restart', 'Stop the nats-server of a node; healing restarts it', [
  'n1 --for 2s',
  'down for two seconds',
]);

const diskFull = nodeFault('disk-full', 'Simulate a full disk on a node', ['n1', 'n1 cannot create new log segments']);

const diskSlow = defineFault({
  name: 'disk-slow',
  describe: 'Delay every disk write of a node',
  args: { node: nodeOperand, delay: option('Added delay per write', { default: '200ms', parse: durationMs }) },
  examples: [['kvctl fault disk-slow n1 --delay 500ms', 'simulate a failing disk']],
  specOf: async (context, { node, delay }) => ({
    kind: 'disk-slow',
    node: await resolveNode(context, node),
    delayMs: delay,
  }),
});

const clockJump = defineFault({
  name: 'clock-jump',
  describe: 'Shift the clock of a node forward or back',
  args: {
    node: nodeOperand,
    offset: operand('Clock offset, such as +1h; use --back for a negative one', { parse: parseOffset }),
    back: flag('Shift the clock back instead of forward'),
  },
  examples: [
    ['kvctl fault clock-jump n1 +1h --for 30s', 'one hour ahead, for 30 seconds'],
    ['kvctl fault clock-jump n1 1h --back', 'one hour behind'],
  ],
  specOf: async (context, { node, offset, back }) => ({
    kind: 'clock-jump',
    node: await resolveNode(context, node),
    offsetMs: back ? -offset : offset,
  }),
});

const heal = defineCommand({
  name: 'heal',
  describe: 'Remove one fault or all faults; restarts processes and restores links',
  args: { id: optionalOperand('Fault id from `kvctl fault ls` [default: all faults]', { selects: true }) },
  async run(context, args) {
    const faultTarget = faultTargetOf(context);
    const { id } = args;
    const matchingFaults = faultTarget.ledger.list().filter((entry) => id === undefined || entry.id === id);
    if (id === undefined) await healAll(faultTarget);
    else {
      const [entry] = matchingFaults;
      if (entry === undefined)
        throw new RingraftError('NOT_FOUND', `fault ${id} not found. List the active faults with \`kvctl fault ls\``);
      await removeFault(faultTarget, entry);
    }
    const ids = matchingFaults.map((entry) => entry.id);
    await context.print(
      { healed: ids },
      `healed ${ids.length === 0 ? 'nothing: no fault was active' : ids.join(', ')}\n`,
    );
  },
});

const ls = defineCommand({
  name: 'ls',
  describe: 'List the active faults',
  async run(context) {
    const entries = faultTargetOf(context).ledger.list();
    const data = entries.map(({ id, spec, sinceMs }) => ({ id, fault: spec, since: new Date(sinceMs).toISOString() }));
    const rows = entries.map(({ id, spec, sinceMs }) => {
      const seconds = Math.max(0, Math.round((context.clock.wallMs() - sinceMs) / 1000));
      return [id, describeFault(spec), formatDuration(1000 * seconds), undoText(spec, id)];
    });
    const columns = [{ name: 'ID' }, { name: 'FAULT' }, { name: 'FOR', right: true }, { name: 'UNDO' }];
    await context.print(data, rows.length === 0 ? '' : context.table(columns, rows));
    if (rows.length === 0) context.remark('no active faults\n');
  },
});

export const fault = defineCommand({
  name: 'fault',
  describe: 'Inject faults into the local cluster: partitions, crashes, disk faults and clock skew',
  epilogue:
    'Network faults need a cluster from `kvctl up --topology clustered`. Run `kvctl check` meanwhile to ' +
    'verify that the cluster stays consistent; see docs/partition-testing.md.\n' +
    `Each of these commands is also a script in\n${join(packageRoot(), 'scripts', 'partition')}`,
  subcommands: [
    split,
    isolate,
    bridge,
    majoritiesRing,
    oneWay,
    flaky,
    throttle,
    reset,
    slowConsumer,
    kill,
    pause,
    brokerRestart,
    diskFull,
    diskSlow,
    clockJump,
    heal,
    ls,
    probe,
  ],
});
