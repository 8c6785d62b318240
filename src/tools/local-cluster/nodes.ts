/** Starts the nodes of a local cluster: their flags, and which of them should be running. */
import { existsSync, mkdirSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { loadConfig } from '../../protocol/config/index.js';
import { readMembership } from './membership.js';
import { dataPathOf, faultFileOf, logPathOf } from './paths.js';
import { type LocalProcesses, startCommand, systemProcesses } from './processes.js';
import { kvdPath } from './programs.js';
import { changeState, type LocalNode, type LocalState, readState, serverUrlsText } from './state.js';

/** The flags for a node with its own broker: that broker's URL, and the file that enables fault injection. */
function topologyFlags(stateDirectory: string, { topology }: LocalState, id: string): readonly string[] {
  if (topology === undefined) return [];
  const url = topology.nodeUrls[id];
  return [...(url === undefined ? [] : ['--nats', url]), '--faults', faultFileOf(stateDirectory, id)];
}

/** A node with its own broker gets only that one's leafnode port, because a link to another would bypass partitions. */
function leafFlags({ topology, brokers }: LocalState, id: string): readonly string[] {
  const ownBrokerUrl = topology?.nodeLeafUrls?.[id];
  const urls = ownBrokerUrl === undefined ? brokers.flatMap(({ leafUrl }) => leafUrl ?? []) : [ownBrokerUrl];
  return urls.length === 0 ? [] : ['--set', `jetstreamLeafServers=${JSON.stringify(urls)}`];
}

/**
 * The subject prefix and the JetStream settings are per-node settings, so a joining node must be given those of the other
 * nodes.
 */
function subjectFlags({ configPath }: LocalState): readonly string[] {
  const config = loadConfig(configPath);
  const prefix = config.subjectPrefix === 'kv' ? [] : [`subjectPrefix=${config.subjectPrefix}`];
  const domain = config.jetstreamDomain === undefined ? [] : [`jetstreamDomain=${config.jetstreamDomain}`];
  const otherSettings = (
    ['detectSubjectConflicts', 'jetstreamDefault', 'jetstreamManagesBuckets', 'jetstreamLeafServers'] as const
  )
    .filter((name) => config[name] !== undefined)
    .map((name) => `${name}=${JSON.stringify(config[name])}`);
  return [...prefix, ...domain, ...otherSettings].flatMap((setting) => ['--set', setting]);
}

/** A node in the configuration file starts with that file. A node that was added later starts with `--join`. */
function flagsOf(stateDirectory: string, state: LocalState, id: string): readonly string[] {
  const linkFlags = [...topologyFlags(stateDirectory, state, id), ...leafFlags(state, id)];
  const commonFlags = [
    '--data',
    dataPathOf(stateDirectory, id),
    '--log-format',
    'json',
    '--processes',
    '1',
    ...linkFlags,
  ];
  const addedNode = readMembership(stateDirectory).added.find((node) => node.id === id);
  if (addedNode === undefined) return ['--config', state.configPath, '--node', id, ...commonFlags];
  // In a secured cluster, the file provides the node's NATS credentials. A joining node ignores the file's cluster
  // settings.
  const accessFlags = state.secureDirectory === undefined ? subjectFlags(state) : ['--config', state.configPath];
  const cluster = ['--join', '--cluster', state.cluster, '--nats', serverUrlsText(state), ...accessFlags];
  return [...cluster, '--node', id, '--zone', addedNode.zone, '--weight', String(addedNode.weight), ...commonFlags];
}

/** Limits V8's young generation. By default it uses 25 MB more, with no gain in speed. */
const memoryFlag = '--max-semi-space-size=16';

/** Starts or restarts a node and records it, unless another command has started it meanwhile. */
export function startNode(stateDirectory: string, id: string, processes: LocalProcesses = systemProcesses): LocalState {
  return changeState(stateDirectory, (state) => {
    if (state.nodes.some((node) => node.id === id && processes.isRunning(node))) return state;
    mkdirSync(join(stateDirectory, 'logs'), { recursive: true });
    mkdirSync(dirname(faultFileOf(stateDirectory, id)), { recursive: true });
    const args = [memoryFlag, kvdPath(), ...flagsOf(stateDirectory, state, id)];
    const prefix = state.topology?.prefixes[id] ?? [];
    const nodeProcess = startCommand(processes, [...prefix, process.execPath, ...args], logPathOf(stateDirectory, id));
    const node: LocalNode = { id, ...nodeProcess };
    return { ...state, nodes: [...state.nodes.filter((other) => other.id !== id), node].sort(byName) };
  });
}

const byName = (a: LocalNode, b: LocalNode): number => a.id.localeCompare(b.id, 'en', { numeric: true });

export function removeNodeFromState(stateDirectory: string, id: string): void {
  if (readState(stateDirectory) === undefined) return;
  changeState(stateDirectory, (state) => ({ ...state, nodes: state.nodes.filter((node) => node.id !== id) }));
}

/**
 * Returns the current members: the configured nodes that were not removed, and the added nodes that have a data
 * directory.
 */
export function memberNodeIds(stateDirectory: string, configPath: string): readonly string[] {
  const { added, removed } = readMembership(stateDirectory);
  const excludedIds = new Set([...removed, ...added.map(({ id }) => id)]);
  const initialNodes = loadConfig(configPath).nodes.filter(({ id }) => !excludedIds.has(id));
  const joinedNodes = added.filter(({ id }) => existsSync(dataPathOf(stateDirectory, id)));
  return [...initialNodes, ...joinedNodes].map(({ id }) => id);
}

export function isClusterRunning(state: LocalState, processes: LocalProcesses = systemProcesses): boolean {
  return (
    state.brokers.some((broker) => processes.isRunning(broker)) && state.nodes.some((node) => processes.isRunning(node))
  );
}

/** Starts the members that are not running. Returns undefined if the cluster itself is not running. */
export function startMissingNodes(
  stateDirectory: string,
  processes: LocalProcesses,
): { readonly state: LocalState; readonly started: readonly string[] } | undefined {
  let state = readState(stateDirectory);
  if (state === undefined || !isClusterRunning(state, processes)) return undefined;
  // Stopped nodes are dropped from the state, so that those that were removed do not stay listed.
  state = changeState(stateDirectory, (currentState) => ({
    ...currentState,
    nodes: currentState.nodes.filter((node) => processes.isRunning(node)),
  }));
  const runningIds = new Set(state.nodes.map(({ id }) => id));
  const started = memberNodeIds(stateDirectory, state.configPath).filter((id) => !runningIds.has(id));
  for (const id of started) state = startNode(stateDirectory, id, processes);
  return { state, started };
}
