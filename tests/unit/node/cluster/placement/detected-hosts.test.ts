/** Goal: the nodes of one machine get one host, which outlasts a reboot, follows a move, and yields to a declared one. */
import test from '#ava';
import { setNodeAttributes } from '../../../../../src/node/cluster/commands/admin-commands.js';
import { draftDetectedHosts } from '../../../../../src/node/cluster/placement/detected-hosts.js';
import { initHash } from '../../../../../src/protocol/ring/index.js';
import type { ClusterMap, MapNode } from '../../../../../src/protocol/wire/index.js';
import { aMap, n1, n2, n3, n4 } from '../fake-system.js';

test.before(() => initHash());

/** A host that begins with `~` is a detected one, and `-` is none. */
const hostText = ({ host = '-', isHostDetected }: MapNode): string => (isHostDetected ? `~${host}` : host);

function mapWith(hosts: string): ClusterMap {
  const map = aMap(4, [n1, n2, n3, n4]);
  const nodes = map.nodes.map((node, index): MapNode => {
    const text = hosts.split(' ')[index] as string;
    if (text === '-') return node;
    return text.startsWith('~') ? { ...node, host: text.slice(1), isHostDetected: true } : { ...node, host: text };
  });
  return { ...map, level: 19, nodes };
}

/** `machines` has a letter for the machine of each node, or `-` for a node that does not run. */
function hostsAfter(hosts: string, machines: string): string {
  const map = mapWith(hosts);
  const machineIdOf = (node: string) =>
    machines[map.nodes.findIndex(({ id }) => id === node)]?.replace('-', '') || undefined;
  const changedNodes = draftDetectedHosts(map, machineIdOf)?.nodes ?? [];
  return map.nodes.map((node) => hostText(changedNodes.find(({ id }) => id === node.id) ?? node)).join(' ');
}

for (const [name, before, machines, after] of [
  ['nodes with a machine each get no host', '- - - -', 'abcd', '- - - -'],
  ['a cluster on one machine gets no hosts', '- - - -', 'aaaa', '- - - -'],
  ['a shared machine is named after its first node', '- - - -', 'abab', '~n1 ~n2 ~n1 ~n2'],
  ['a new node takes the host of its machine', '- ~n2 ~n2 -', 'aaab', '~n2 ~n2 ~n2 -'],
  ['a declared host names the machine', '- rack - -', 'aabc', '~rack rack - -'],
  ['declared hosts stay apart', 'x y - -', 'aabc', 'x y - -'],
  ['the default hosts of two kvds with several processes are merged', 'n1 n1 n3 -', 'aaab', 'n1 n1 ~n1 -'],
  ['a host stays while its nodes return from a reboot', '~n1 ~n1 - -', '-xbc', '~n1 ~n1 - -'],
  ['nodes that have moved apart lose their host', '~n1 ~n1 - -', 'axbc', '- - - -'],
  ['nodes that stay together keep a common host', '~n1 ~n1 ~n1 -', 'xaab', '- ~n2 ~n2 -'],
] as const) {
  test(name, (t) => {
    t.is(hostsAfter(before, machines), after);
    t.is(hostsAfter(after, machines), after, 'the result is stable');
  });
}

test('a detected host becomes a declared one only if a command names the host', (t) => {
  const hostAfter = (fields: object) =>
    setNodeAttributes(mapWith('~n1 ~n1 - -'), { op: 'setNode', node: n2, ...fields })?.nodes?.map(hostText);
  t.deepEqual([{ weight: 2 }, { host: 'n1' }, { host: '' }, {}].map(hostAfter), [['~n1'], ['n1'], ['-'], undefined]);
});
