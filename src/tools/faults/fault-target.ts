/** The interface that fault injection needs from a local cluster. */

import type { Clock } from '../../base/index.js';
import type { ActiveFaultsReport, NodeFaults } from '../../protocol/node-faults/index.js';
import type { Ledger } from './ledger.js';
import type { SmallDisk } from './small-disk.js';
import type { FaultControl, FaultEndpoint } from './types.js';

/** `stopped` means paused by SIGSTOP. */
export type ProcessRunState = 'running' | 'stopped' | 'ended';

/** The processes of a local cluster: nodes (`n1`) and, if each node has its own, brokers (`nats-n1`). */
export type FaultProcesses = {
  /** Returns false if the process is not running. */
  signal(endpoint: FaultEndpoint, signal: 'SIGKILL' | 'SIGTERM' | 'SIGSTOP' | 'SIGCONT'): boolean;
  runStateOf(endpoint: FaultEndpoint): ProcessRunState;
  /** Restarts the process with its original command, unless it is running. */
  start(endpoint: FaultEndpoint): Promise<void>;
};

export type FaultTarget = {
  /** The node ids, in the order of the configuration. */
  readonly nodes: readonly string[];
  /** The nodes that have a broker of their own, even if they have left. A node that was added since the start has none. */
  readonly hosts: readonly string[];
  /** Undefined if the nodes share their brokers, so that there are no links to disturb. */
  readonly control: FaultControl | undefined;
  readonly processes: FaultProcesses;
  /** The nodes whose data is on a small file system of its own, which can really be filled. */
  readonly disks?: ReadonlyMap<string, SmallDisk>;
  /** Sets the combined disk and clock faults that a node simulates. */
  setNodeFaults(nodeId: string, faults: NodeFaults): Promise<void>;
  /** Returns the node's report on its faults, or undefined if it has not written one yet. */
  readNodeFaultReport(nodeId: string): Promise<ActiveFaultsReport | undefined>;
  /**
   * Counts the disconnects between a node and its broker. `slow`: the broker dropped the node as a slow consumer.
   * `stale`: it dropped the node for missed pings. `givenUp`: the node dropped a silent broker.
   */
  disconnectCountsOf(nodeId: string): { readonly slow: number; readonly stale: number; readonly givenUp: number };
  readonly ledger: Ledger;
  readonly clock: Pick<Clock, 'nowMs' | 'after'>;
};
