/** Implements the interface for fault injection (`FaultTarget`) on the local cluster. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { readActiveFaultsReport, writeNodeFaults } from '../../protocol/node-faults/index.js';
import {
  brokerOf,
  connectFaultControl,
  type FaultEndpoint,
  type FaultProcesses,
  type FaultTarget,
  Ledger,
} from '../faults/index.js';
import { startBroker, waitUntilAccepting } from './brokers.js';
import { memberNodeIds, startNode } from './nodes.js';
import { faultFileOf, logPathOf } from './paths.js';
import { isPaused } from './process-info.js';
import type { LocalSystem } from './processes.js';
import { type LocalBroker, type LocalNode, type LocalState, readState, stoppedMeanwhileError } from './state.js';

export const ledgerOf = (stateDirectory: string): Ledger => new Ledger(join(stateDirectory, 'faults', 'in-force'));

/** Returns the broker of that name, or undefined if there is none, as for the name of a node. */
const brokerNamed = (state: LocalState, name: string): LocalBroker | undefined =>
  state.brokers.find((broker) => broker.name === name);

class LocalFaultProcesses implements FaultProcesses {
  constructor(
    private readonly stateDirectory: string,
    private readonly system: LocalSystem,
  ) {}

  private currentState(): LocalState {
    const state = readState(this.stateDirectory);
    if (state === undefined) throw stoppedMeanwhileError(this.stateDirectory);
    return state;
  }

  private find(endpoint: FaultEndpoint): LocalNode | LocalBroker | undefined {
    const state = this.currentState();
    return brokerNamed(state, endpoint) ?? state.nodes.find(({ id }) => id === endpoint);
  }

  signal(endpoint: FaultEndpoint, signal: NodeJS.Signals): boolean {
    const localProcess = this.find(endpoint);
    return localProcess !== undefined && this.system.processes.signal(localProcess, signal);
  }

  runStateOf(endpoint: FaultEndpoint): 'running' | 'stopped' | 'ended' {
    const localProcess = this.find(endpoint);
    if (localProcess === undefined || !this.system.processes.isRunning(localProcess)) return 'ended';
    return isPaused(localProcess) ? 'stopped' : 'running';
  }

  async start(endpoint: FaultEndpoint): Promise<void> {
    if (this.runStateOf(endpoint) !== 'ended') return;
    const { stateDirectory, system } = this;
    const broker = brokerNamed(this.currentState(), endpoint);
    if (broker === undefined) {
      startNode(stateDirectory, endpoint, system.processes);
      return;
    }
    const { brokers } = startBroker(stateDirectory, broker, system.processes);
    await waitUntilAccepting(stateDirectory, brokers.find(({ name }) => name === endpoint) as LocalBroker, system);
  }
}

/** Counts the matches of a pattern in a log file. */
function countLogMatches(logPath: string, pattern: RegExp): number {
  try {
    return readFileSync(logPath, 'utf8').match(pattern)?.length ?? 0;
  } catch {
    // The process has no log yet.
    return 0;
  }
}

function disconnectCountsOf(stateDirectory: string, id: string): ReturnType<FaultTarget['disconnectCountsOf']> {
  const brokerLogPath = logPathOf(stateDirectory, brokerOf(id));
  return {
    slow: countLogMatches(brokerLogPath, /cid:\d+ - .*Slow Consumer Detected/g),
    stale: countLogMatches(brokerLogPath, /cid:\d+ - .*Stale Connection/g),
    givenUp: countLogMatches(logPathOf(stateDirectory, id), /"lane":"raft","msg":"lost NATS"/g),
  };
}

export function localFaultTarget(stateDirectory: string, state: LocalState, system: LocalSystem): FaultTarget {
  const { topology } = state;
  return {
    nodes: memberNodeIds(stateDirectory, state.configPath),
    hosts: Object.keys(topology?.nodeUrls ?? {}),
    control: topology === undefined ? undefined : connectFaultControl(topology.socketPath),
    processes: new LocalFaultProcesses(stateDirectory, system),
    setNodeFaults: (id, faults) => writeNodeFaults(faultFileOf(stateDirectory, id), faults),
    readNodeFaultReport: (id) => readActiveFaultsReport(faultFileOf(stateDirectory, id)),
    disconnectCountsOf: (id) => disconnectCountsOf(stateDirectory, id),
    ledger: ledgerOf(stateDirectory),
    clock: system.clock,
  };
}
