/** Fault injection: what each kind of fault does to the simulated world, and how it ends. */
import { assertNever } from '../../../../src/base/index.js';
import type { Network } from '../network.js';
import { noDiskFaults } from '../sim-disk.js';
import type { SimNode } from '../sim-node.js';
import type { SimWorld } from '../world.js';
import { type FaultKind, isAction, isServerFault, type SimFault } from './faults.js';

/** The range of clock jumps, from half a day back to half a day ahead. That exceeds every retention period. */
const maxJumpMs = 86_400_000;
/** The free space of a disk that is full except for the node's reserve. */
const remainingReserveBytes = 4096;

/** Whether a value on the node's disk is damaged, or its replicas are known to be. */
const isDamaged = ({ machine, host }: SimNode): boolean =>
  machine.engine.isDamaged || [...(host?.replicas() ?? [])].some(({ damage }) => damage !== undefined);

/** Whether a replica lacks entries that another has already removed from its log, and so needs a snapshot. */
function isAnyReplicaFarBehind(nodes: readonly SimNode[]): boolean {
  const replicas = nodes.flatMap(({ host }) => [...(host?.replicas() ?? [])]);
  return replicas.some(({ shardId, raft }) =>
    replicas.some((other) => other.shardId === shardId && raft.lastIndex + 1 < other.raft.firstIndex),
  );
}

export type FaultInjectorDeps = {
  readonly world: SimWorld;
  readonly network: Network;
  readonly nodes: readonly SimNode[];
  readonly clients: readonly string[];
  readonly trace: (node: string, event: string, fields?: Readonly<Record<string, unknown>>) => void;
  /** Whether a node may lose its data, because the other nodes have all of it. */
  readonly canLoseData: (node: SimNode) => boolean;
  /** Called when this node's data may be lost. */
  readonly onDataLost: (node: SimNode) => void;
  /** Changes the membership of a shard. Returns whether a change started. */
  readonly changeMembership: (fault: SimFault) => boolean;
  /** Starts a fault of `clusterFaultKinds`. Returns the function that ends it, or undefined if it had no target. */
  readonly injectClusterFault?: (fault: SimFault) => (() => void) | undefined;
};

export class FaultInjector {
  readonly injectedCounts = new Map<FaultKind, number>();
  private isHealed = false;
  /** The number of active faults that kill each newly elected leader. */
  private activeLeaderCrashes = 0;

  constructor(private readonly deps: FaultInjectorDeps) {}

  /** Schedules the faults. */
  schedule(faults: readonly SimFault[]): void {
    for (const fault of faults) {
      this.deps.world.schedule(fault.atMs, () => {
        if (this.isHealed) return;
        const endFault = this.inject(fault);
        if (endFault === undefined) return;
        this.injectedCounts.set(fault.kind, (this.injectedCounts.get(fault.kind) ?? 0) + 1);
        this.deps.trace('fault', fault.kind, {
          nodes: fault.nodes.map((index) => this.deps.nodes[index]?.id),
          forMs: fault.forMs,
        });
        this.deps.world.schedule(fault.forMs, () => {
          if (this.isHealed) return;
          this.deps.trace('fault', `end of ${fault.kind}`);
          endFault();
        });
      });
    }
  }

  /** Ends all faults and starts every node. */
  heal(): void {
    this.isHealed = true;
    const { network, nodes } = this.deps;
    Object.assign(network.faults, { loss: 0, duplication: 0, reorder: 0, jitterMs: 0, damage: 0 });
    network.healAllLinks();
    for (const node of nodes) {
      Object.assign(node.machine.faults, noDiskFaults);
      node.machine.engine.repairBits();
      node.process?.syncClock();
      Object.assign(node.clockFault, { rate: 1, wallOffsetMs: 0 });
      node.process?.resume();
      node.endpoint?.setConnected(true);
      node.start();
    }
  }

  /** Resolves the fault's target, now that the leaders are known. */
  private resolveTarget(fault: SimFault): SimFault {
    const isReceiver = (index: number) =>
      this.deps.nodes[index]?.host?.counterSources.some(({ counters }) => counters.jetstreamReceiver === 1);
    const receiver = fault.atReceiver === true ? fault.nodes.find(isReceiver) : undefined;
    if (receiver !== undefined)
      return { ...fault, nodes: [receiver, ...fault.nodes.filter((index) => index !== receiver)] };
    const leaders = fault.nodes.filter((index) =>
      [...(this.deps.nodes[index]?.host?.replicas() ?? [])].some(({ raft }) => raft.isLeader),
    );
    const [leader] = leaders;
    if (!fault.atLeader || leader === undefined) return fault;
    const otherNodes = fault.nodes.filter((index) => index !== leader);
    return { ...fault, nodes: fault.kind === 'bridge' ? [...otherNodes, leader] : [leader, ...otherNodes] };
  }

  /**
   * Called at each election. Doomed leaders crash, some at once and some after a period in which only clients reach
   * them, so that their logs end in entries that no other replica has (Raft Figure 8).
   */
  onElection(name: string): void {
    const node = this.deps.nodes.find(({ id }) => id === name);
    const { world, network, nodes } = this.deps;
    if (node === undefined || this.activeLeaderCrashes === 0 || this.isHealed) return;
    const isPowerLoss = world.chance(0.5);
    const { process } = node;
    const isIsolated = world.chance(0.5);
    const cutLinks: (readonly [string, string])[] = [];
    for (const { id } of isIsolated ? nodes : []) {
      if (id === name || network.isLinkCut(name, id)) continue;
      network.cutLink(name, id, 1e9);
      cutLinks.push([name, id]);
    }
    const lifetimeMs = isIsolated ? world.between(1, 150) : world.pick([0, 1, 3, 10, 60]) * world.fraction();
    world.schedule(lifetimeMs, () => {
      for (const [from, to] of cutLinks) network.healLink(from, to);
      if (node.process !== process || this.isHealed) return;
      node.crash(isPowerLoss);
      world.schedule(world.pick([5, 100, 600]), () => node.start());
    });
  }

  private nodeAt(fault: SimFault, index: number): SimNode {
    return this.deps.nodes[fault.nodes[index] as number] as SimNode;
  }

  /** Starts the fault. Returns the function that ends it, or undefined if it had no target. */
  private inject(drawnFault: SimFault): (() => void) | undefined {
    const fault = this.resolveTarget(drawnFault);
    if (isAction(fault.kind) || isServerFault(fault.kind)) return undefined;
    const { network, nodes, clients } = this.deps;
    const { faults } = network;
    const targetNode = this.nodeAt(fault, 0);
    const { strength } = fault;
    switch (fault.kind) {
      case 'loss':
        faults.loss = 0.02 + 0.4 * strength;
        return () => {
          faults.loss = 0;
        };
      case 'duplication':
        faults.duplication = 0.5 * strength;
        return () => {
          faults.duplication = 0;
        };
      case 'delay':
        faults.jitterMs = 1 + 1500 * strength ** 4;
        return () => {
          faults.jitterMs = 0;
        };
      case 'reorder':
        faults.reorder = 0.5 * strength;
        faults.jitterMs = 1 + 30 * strength;
        return () => {
          faults.reorder = 0;
          faults.jitterMs = 0;
        };
      case 'partition': {
        // One side has a minority of the nodes, and sometimes a client.
        const size = 1 + Math.floor(strength * (nodes.length / 2));
        const side = new Set(fault.nodes.slice(0, size).map((index) => (nodes[index] as SimNode).id as string));
        for (const [index, client] of clients.entries())
          if ((Math.floor(strength * 8) >> index) % 2 === 1) side.add(client);
        return this.cutLinksWhere((from, to) => side.has(from) !== side.has(to));
      }
      case 'link': {
        const otherNodeId = this.nodeAt(fault, 1).id;
        return this.cutLinksWhere(
          (from, to) =>
            (from === targetNode.id && to === otherNodeId) || (from === otherNodeId && to === targetNode.id),
        );
      }
      case 'one-way': {
        // The node receives nothing, or sends nothing, or one link fails in one direction.
        const { id } = targetNode;
        const otherNodeId = this.nodeAt(fault, 1).id;
        if (strength < 0.4) return this.cutLinksWhere((from, to) => to === id && !clients.includes(from));
        if (strength < 0.7) return this.cutLinksWhere((from, to) => from === id && !clients.includes(to));
        return this.cutLinksWhere((from, to) => from === id && to === otherNodeId);
      }
      case 'lost-answers':
        return this.cutLinksWhere((_from, to) => clients.includes(to));
      case 'bridge': {
        // The first node reaches all nodes. The others reach only their own half of the rest.
        const side = new Map(
          fault.nodes.map((index, position) => [
            (nodes[index] as SimNode).id as string,
            position === 0 ? 0 : 1 + (position % 2),
          ]),
        );
        for (const [index, client] of clients.entries())
          side.set(client, strength < 0.3 ? 0 : 1 + ((index + Math.floor(strength * 8)) % 2));
        return this.cutLinksWhere((from, to) => {
          const sides = [side.get(from) ?? 0, side.get(to) ?? 0];
          return sides[0] !== sides[1] && !sides.includes(0);
        });
      }
      case 'disconnect':
        if (targetNode.endpoint === undefined) return undefined;
        targetNode.endpoint.setConnected(false);
        return () => targetNode.endpoint?.setConnected(true);
      case 'kill':
      case 'power-loss':
        if (!targetNode.isUp) return undefined;
        targetNode.crash(fault.kind === 'power-loss');
        return () => targetNode.start();
      case 'leader-crash':
        this.activeLeaderCrashes++;
        if (targetNode.isUp) {
          targetNode.crash(strength < 0.5);
          this.deps.world.schedule(400 * strength, () => targetNode.start());
        }
        return () => {
          this.activeLeaderCrashes--;
        };
      case 'power-loss-all':
        for (const node of nodes) if (node.isUp) node.crash(true);
        return () => {
          for (const node of nodes) node.start();
        };
      case 'bit-flip':
        if (!targetNode.isUp || !this.deps.canLoseData(targetNode)) return undefined;
        targetNode.crash(strength < 0.5);
        if (!targetNode.machine.flipBit()) return () => targetNode.start();
        this.deps.onDataLost(targetNode);
        return () => targetNode.start();
      case 'damaged-value':
        // A majority of each value stays intact: the next replica is damaged only after this one is replaced.
        if (!this.deps.canLoseData(targetNode) || nodes.some(isDamaged) || !targetNode.machine.damageValues())
          return undefined;
        // Cached values are not read from disk, so force disk reads by a snapshot transfer or a restart.
        // With one replica damaged and one rebuilt, the third holds the only complete copy, so it must be current.
        if (strength >= 0.3 && !isAnyReplicaFarBehind(nodes))
          this.deps.changeMembership({ ...fault, nodes: fault.nodes.slice(1), strength: strength / 2 });
        else if (targetNode.isUp) {
          targetNode.crash(false);
          return () => targetNode.start();
        }
        return () => {};
      case 'slow-disk':
        targetNode.machine.faults.maxWriteMs = 2 + 1500 * strength ** 3;
        return () => {
          targetNode.machine.faults.maxWriteMs = 0.5;
        };
      case 'hung-disk':
        targetNode.machine.faults.hangsUntilMs = this.deps.world.nowMs + fault.forMs;
        return () => {};
      case 'full-disk':
        // Another program has filled the disk, including part of the node's reserve.
        Object.assign(targetNode.machine.faults, { isFull: true, remainingBytes: remainingReserveBytes });
        void targetNode.diskSpace?.checkNow();
        return () => {
          Object.assign(targetNode.machine.faults, { isFull: false, remainingBytes: Number.POSITIVE_INFINITY });
        };
      case 'disk-error':
        targetNode.machine.faults.failsNextWrite = true;
        return () => {
          targetNode.machine.faults.failsNextWrite = false;
          targetNode.start();
        };
      case 'clock-drift': {
        targetNode.process?.syncClock();
        // Leases stay safe under this much drift: votes are withheld for 200 ms, and a lease lasts 150 ms.
        targetNode.clockFault.rate = 0.9 + 0.2 * strength;
        return () => {
          targetNode.process?.syncClock();
          targetNode.clockFault.rate = 1;
        };
      }
      case 'clock-jump': {
        const jumpMs = (strength - 0.5) * maxJumpMs;
        targetNode.clockFault.wallOffsetMs += jumpMs;
        return () => {
          targetNode.clockFault.wallOffsetMs -= jumpMs;
        };
      }
      case 'pause': {
        const { process } = targetNode;
        if (process === undefined || process.isPaused) return undefined;
        process.pause();
        return () => process.resume();
      }
      case 'transfer': {
        const leaders = nodes.flatMap((node) => [...(node.host?.replicas() ?? [])].filter(({ raft }) => raft.isLeader));
        if (leaders.length === 0) return undefined;
        const group = leaders[Math.floor(strength * leaders.length)];
        const to = group?.raft.status.configuration.voters.find((id) => id !== group.replicaId);
        const owner = nodes.find((node) => [...(node.host?.replicas() ?? [])].some((replica) => replica === group));
        if (group === undefined || to === undefined || owner?.process === undefined) return undefined;
        const { process } = owner;
        process.run(() => {
          group.raft.transferLeadership(to, process.clock.nowMs());
          owner.host?.markGroupForTurn(group);
        });
        return () => {};
      }
      case 'membership':
        return this.deps.changeMembership(fault) ? () => {} : undefined;
      case 'join':
      case 'drain':
      case 'recommission':
      case 'decommission':
      case 'move':
      case 'cancel-move':
      case 'set-moves':
      case 'set-replication':
      case 'restart':
      case 'die':
      case 'lose-disk':
      case 'update':
      case 'split':
      case 'grow':
        return this.deps.injectClusterFault?.(fault);
      default:
        return assertNever(fault.kind, 'kind of fault');
    }
  }

  /**
   * Cuts every link that the predicate selects. The NATS servers notice at once, later, or not before the partition
   * heals.
   */
  private cutLinksWhere(shouldCut: (from: string, to: string) => boolean): () => void {
    const { network, nodes, clients, world } = this.deps;
    const processNames = [...nodes.map(({ id }) => id as string), ...clients];
    const cutLinks: (readonly [string, string])[] = [];
    const noticedAfterMs = world.pick([0, 20, 300, 1e9]);
    for (const from of processNames) {
      for (const to of processNames) {
        if (from === to || !shouldCut(from, to) || network.isLinkCut(from, to)) continue;
        network.cutLink(from, to, noticedAfterMs);
        cutLinks.push([from, to]);
      }
    }
    return () => {
      for (const [from, to] of cutLinks) network.healLink(from, to);
    };
  }
}
