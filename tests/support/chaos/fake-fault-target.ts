/** A fake cluster as fault injection sees it: links that are open or cut, and processes that run or are stopped. */
import { mkdtempSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { NodeFaults } from '../../../src/protocol/node-faults/index.js';
import {
  brokerOf,
  type FaultControl,
  type FaultTarget,
  Ledger,
  type LinkFault,
  type ProbeResult,
  type ProcessRunState,
} from '../../../src/tools/faults/index.js';

export class FakeFaultTarget implements FaultTarget {
  readonly nodes: readonly string[];
  readonly hosts: readonly string[];
  readonly ledger = new Ledger(join(mkdtempSync(join(tmpdir(), 'ringraft-ground-')), 'in-force'));
  readonly conditions = new Map<string, ProcessRunState>();
  readonly faultsByNode = new Map<string, NodeFaults>();
  /** What was done, in order. */
  readonly actions: string[] = [];
  links: LinkFault[] = [];
  /** Whether injected faults take effect on the links. */
  appliesLinkFaults = true;
  refusedWrites = 0;
  private timeMs = 0;

  /** The last `addedCount` nodes have no broker. */
  constructor(count: number, addedCount = 0) {
    this.nodes = Array.from({ length: count }, (_, at) => `n${at + 1}`);
    this.hosts = this.nodes.slice(0, count - addedCount);
    for (const node of this.nodes) {
      this.conditions.set(node, 'running');
      this.conditions.set(brokerOf(node), 'running');
    }
  }

  readonly processes = {
    signal: (endpoint: string, signal: string): boolean => {
      this.actions.push(`${signal} ${endpoint}`);
      const conditionBySignal = { SIGKILL: 'ended', SIGTERM: 'ended', SIGSTOP: 'stopped', SIGCONT: 'running' } as const;
      this.conditions.set(endpoint, conditionBySignal[signal as keyof typeof conditionBySignal]);
      return true;
    },
    runStateOf: (endpoint: string): ProcessRunState => this.conditions.get(endpoint) ?? 'ended',
    start: async (endpoint: string): Promise<void> => {
      this.actions.push(`start ${endpoint}`);
      this.conditions.set(endpoint, 'running');
    },
  };

  readonly control: FaultControl = {
    inject: async (fault) => void this.links.push(fault),
    remove: async (id) => {
      const countBefore = this.links.length;
      this.links = this.links.filter((fault) => fault.id !== id);
      return this.links.length < countBefore;
    },
    heal: async () => this.links.splice(0).length,
    list: async () => this.links,
    reset: async (links) => links.length,
    probe: async () => this.reachability(),
  };

  private reachability(): readonly ProbeResult[] {
    const effects = this.appliesLinkFaults ? this.links.flatMap((fault) => fault.effects) : [];
    const brokers = this.hosts.map(brokerOf);
    return brokers.flatMap((from) =>
      brokers
        .filter((to) => to !== from)
        .map((to) => {
          const linkEffects = effects.filter((linkEffect) => linkEffect.from === from && linkEffect.to === to);
          const reached = !linkEffects.some(({ effect }) => effect.cut === true);
          return {
            from,
            to,
            reached,
            afterMs: 1 + Math.max(0, ...linkEffects.map(({ effect }) => effect.delayMs ?? 0)),
          };
        }),
    );
  }

  setNodeFaults = async (nodeId: string, faults: NodeFaults): Promise<void> =>
    void this.faultsByNode.set(nodeId, faults);

  readNodeFaultReport = async (nodeId: string) => ({
    pid: 7,
    inForce: this.faultsByNode.get(nodeId) ?? {},
    refusedWrites: this.refusedWrites,
    delayedWrites: 0,
    wallMs: 0,
  });

  drops = { slow: 0, stale: 0, givenUp: 0 };
  disconnectCountsOf = () => this.drops;
  nowMs = (): number => this.timeMs;
  pause = async (ms: number): Promise<void> => {
    this.timeMs += ms;
  };
  readonly clock: FaultTarget['clock'] = {
    nowMs: this.nowMs,
    after: (delayMs, action) => {
      void this.pause(delayMs).then(action);
      return { cancel() {} };
    },
  };
}
