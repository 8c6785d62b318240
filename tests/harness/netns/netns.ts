/** Creates and removes the network namespaces of a cluster. Requires root on Linux. */
import { isRingraftError, type Random, RingraftError } from '../../../src/base/index.js';
import { type CommandRunner, mustRun, runCommand } from './command-runner.js';
import { type NetnsHost, type NetnsPlan, planNetns } from './netns-plan.js';

const linkPrefixBits = 30;

type Route = { readonly dst?: string };

/** Returns the destinations of all routes on this machine, except the default route. */
async function occupiedSubnets(run: CommandRunner): Promise<readonly string[]> {
  const text = await mustRun(run, ['ip', '-json', '-4', 'route', 'show', 'table', 'all']);
  const routes = JSON.parse(text || '[]') as readonly Route[];
  return routes.flatMap(({ dst }) => (dst === undefined || dst === 'default' ? [] : [dst]));
}

const iptablesRestorePrograms = ['iptables-legacy-restore', 'iptables-restore'] as const;

/**
 * Prefers iptables-legacy, which also works on kernels without nftables. Rejects with BAD_REQUEST if neither is
 * installed.
 */
export async function findIptablesRestore(run: CommandRunner): Promise<string> {
  for (const program of iptablesRestorePrograms) if ((await run([program, '--version'])).code === 0) return program;
  throw new RingraftError('BAD_REQUEST', 'iptables is not installed (Debian: apt-get install iptables)');
}

/**
 * Plans names and addresses that are free on this machine. It creates nothing: record the plan, then call `setUpNetns`.
 * Rejects with BAD_REQUEST if the required programs are missing.
 */
export async function planFreeNetns(
  nodes: readonly string[],
  random: Random,
  run: CommandRunner = runCommand,
): Promise<NetnsPlan> {
  await findIptablesRestore(run);
  return planNetns(nodes, await occupiedSubnets(run), random);
}

function hostCommands(router: string, { namespace, device, address, gatewayAddress }: NetnsHost): readonly string[][] {
  return [
    ['ip', 'netns', 'add', namespace],
    ['ip', 'link', 'add', device, 'netns', router, 'type', 'veth', 'peer', 'name', 'eth0', 'netns', namespace],
    ['ip', '-n', router, 'address', 'add', `${gatewayAddress}/${linkPrefixBits}`, 'dev', device],
    ['ip', '-n', router, 'link', 'set', 'dev', device, 'up'],
    ['ip', '-n', namespace, 'link', 'set', 'dev', 'lo', 'up'],
    ['ip', '-n', namespace, 'address', 'add', `${address}/${linkPrefixBits}`, 'dev', 'eth0'],
    ['ip', '-n', namespace, 'link', 'set', 'dev', 'eth0', 'up'],
    ['ip', '-n', namespace, 'route', 'add', 'default', 'via', gatewayAddress],
  ];
}

function setUpCommands({ router, subnet, rootDevice, rootAddress, gatewayAddress, hosts }: NetnsPlan) {
  return [
    ['ip', 'netns', 'add', router],
    ['ip', 'link', 'add', rootDevice, 'type', 'veth', 'peer', 'name', 'uplink', 'netns', router],
    ['ip', 'address', 'add', `${rootAddress}/${linkPrefixBits}`, 'dev', rootDevice],
    ['ip', 'link', 'set', 'dev', rootDevice, 'up'],
    ['ip', '-n', router, 'link', 'set', 'dev', 'lo', 'up'],
    ['ip', '-n', router, 'address', 'add', `${gatewayAddress}/${linkPrefixBits}`, 'dev', 'uplink'],
    ['ip', '-n', router, 'link', 'set', 'dev', 'uplink', 'up'],
    ['ip', 'route', 'add', subnet, 'via', gatewayAddress],
    // Forwarding is enabled only in the router's namespace, not on this machine as a whole.
    ['ip', 'netns', 'exec', router, 'sysctl', '-qw', 'net.ipv4.ip_forward=1'],
    ...hosts.flatMap((host) => hostCommands(router, host)),
  ];
}

/** Creates the planned namespaces. If this machine or user cannot, it cleans up and rejects with BAD_REQUEST. */
export async function setUpNetns(plan: NetnsPlan, run: CommandRunner = runCommand): Promise<void> {
  try {
    for (const command of setUpCommands(plan)) await mustRun(run, command);
  } catch (cause) {
    await tearDownNetns(plan, run).catch(() => {});
    if (!isRingraftError(cause)) throw cause;
    const message = `network namespaces require Linux, iproute2 and root privileges: ${cause.message}`;
    throw new RingraftError('BAD_REQUEST', message, { cause });
  }
}

const isAlreadyRemoved = (stderr: string): boolean => /No such file|Cannot find device/.test(stderr);

/**
 * Removes whatever exists of the plan. Call it after the last process in the namespaces has ended, or to clean up after
 * a crash.
 */
export async function tearDownNetns(plan: NetnsPlan, run: CommandRunner = runCommand): Promise<void> {
  const commands = [
    ['ip', 'link', 'delete', 'dev', plan.rootDevice],
    ...[...plan.hosts.map(({ namespace }) => namespace), plan.router].map((name) => ['ip', 'netns', 'delete', name]),
  ];
  const failures: string[] = [];
  for (const command of commands) {
    const { code, stderr } = await run(command);
    if (code !== 0 && !isAlreadyRemoved(stderr)) failures.push(`\`${command.join(' ')}\`: ${stderr.trim()}`);
  }
  if (failures.length > 0)
    throw new RingraftError('BAD_REQUEST', `cannot remove all network namespaces and links: ${failures.join('; ')}`);
}

export function netnsHost({ hosts }: NetnsPlan, node: string): NetnsHost {
  const netnsEntry = hosts.find((host) => host.node === node);
  if (netnsEntry === undefined) throw new RingraftError('BAD_REQUEST', `node ${node} has no network namespace`);
  return netnsEntry;
}

/** The prefix that runs a command in a host's namespace. The command keeps the process id. */
export const netnsExecPrefix = (plan: NetnsPlan, node: string): readonly string[] => [
  'ip',
  'netns',
  'exec',
  netnsHost(plan, node).namespace,
];

export const addressOf = (plan: NetnsPlan, node: string): string => netnsHost(plan, node).address;
