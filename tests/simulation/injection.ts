/** Fault injection: what each kind of fault does to the simulated world, and how it ends. */
import { assertNever } from '../../src/base/index.js';
import { type Fault, type FaultKind, isAction } from './faults.js';
import type { Network } from './network.js';
import { fairWeather } from './sim-disk.js';
import type { SimNode } from './sim-node.js';
import type { World } from './world.js';

/** The range of clock jumps, from half a day back to half a day ahead. That exceeds every retention period. */
const maxJumpMs = 86_400_000;
/** The free space of a disk that is full except for the node's reserve. */
const reserveLeftBytes = 4096;

/** Whether a value on the node's disk is damaged, or its replicas are known to be. */
const isDamaged = ({ machine, host }: SimNode): boolean =>
  machine.engine.isDamaged || [...(host?.replicas() ?? [])].some(({ damage }) => damage !== undefined);

export type InjectionParts = {
  readonly world: World;
  readonly network: Network;
  readonly nodes: readonly SimNode[];
  readonly clients: readonly string[];
  readonly trace: (node: string, what: string, fields?: Readonly<Record<string, unknown>>) => void;
  /** Whether a node may lose its data, because the other nodes have all of it. */
  readonly mayLose: (node: SimNode) => boolean;
  /** Called when this node's data may be lost. */
  readonly onLost: (node: SimNode) => void;
  /** Changes the membership of a shard. Returns whether a change started. */
  readonly changeMembership: (fault: Fault) => boolean;
  /** Starts a fault of `clusterKinds`. Returns the function that ends it, or undefined if it had no target. */
  readonly onCluster?: (fault: Fault) => (() => void) | undefined;
};

export class Injection {
  readonly injected = new Map<FaultKind, number>();
  private over = false;
  /** The number of active faults that kill each newly elected leader. */
  private leaderCrashes = 0;

  constructor(private readonly parts: InjectionParts) {}

  /** Schedules the faults. */
  plan(faults: readonly Fault[]): void {
    for (const fault of faults) {
      this.parts.world.at(fault.atMs, () => {
        if (this.over) return;
        const end = this.begin(fault);
        if (end === undefined) return;
        this.injected.set(fault.kind, (this.injected.get(fault.kind) ?? 0) + 1);
        this.parts.trace('fault', fault.kind, {
          nodes: fault.nodes.map((at) => this.parts.nodes[at]?.id),
          forMs: fault.forMs,
        });
        this.parts.world.at(fault.forMs, () => {
          if (this.over) return;
          this.parts.trace('fault', `end of ${fault.kind}`);
          end();
        });
      });
    }
  }

  /** Ends all faults and starts every node. */
  heal(): void {
    this.over = true;
    const { network, nodes } = this.parts;
    Object.assign(network.weather, { loss: 0, duplication: 0, reorder: 0, jitterMs: 0, damage: 0 });
    network.mendAll();
    for (const node of nodes) {
      Object.assign(node.machine.weather, fairWeather);
      node.machine.engine.mend();
      node.life?.settleClock();
      Object.assign(node.clockFault, { rate: 1, wallOffsetMs: 0 });
      node.life?.resume();
      node.endpoint?.setConnected(true);
      node.start();
    }
  }

  /** Resolves the fault's target, now that the leaders are known. */
  private aimed(fault: Fault): Fault {
    const isReceiver = (at: number) =>
      this.parts.nodes[at]?.host?.counting.some(({ counters }) => counters.jetstreamReceiver === 1);
    const receiver = fault.atReceiver === true ? fault.nodes.find(isReceiver) : undefined;
    if (receiver !== undefined) return { ...fault, nodes: [receiver, ...fault.nodes.filter((at) => at !== receiver)] };
    const leaders = fault.nodes.filter((at) =>
      [...(this.parts.nodes[at]?.host?.replicas() ?? [])].some(({ raft }) => raft.isLeader),
    );
    const [leader] = leaders;
    if (!fault.atLeader || leader === undefined) return fault;
    const others = fault.nodes.filter((at) => at !== leader);
    return { ...fault, nodes: fault.kind === 'bridge' ? [...others, leader] : [leader, ...others] };
  }

  /**
   * Called at each election. Doomed leaders crash, some at once and some after a period in which only clients reach
   * them, so that their logs end in entries that no other replica has (Raft Figure 8).
   */
  onElection(name: string): void {
    const node = this.parts.nodes.find(({ id }) => id === name);
    const { world, network, nodes } = this.parts;
    if (node === undefined || this.leaderCrashes === 0 || this.over) return;
    const power = world.chance(0.5);
    const { life } = node;
    const isAlone = world.chance(0.5);
    const cut: (readonly [string, string])[] = [];
    for (const { id } of isAlone ? nodes : []) {
      if (id === name || network.isCut(name, id)) continue;
      network.cut(name, id, 1e9);
      cut.push([name, id]);
    }
    const livesMs = isAlone ? world.between(1, 150) : world.pick([0, 1, 3, 10, 60]) * world.fraction();
    world.at(livesMs, () => {
      for (const [from, to] of cut) network.mend(from, to);
      if (node.life !== life || this.over) return;
      node.crash(power);
      world.at(world.pick([5, 100, 600]), () => node.start());
    });
  }

  private node(fault: Fault, at: number): SimNode {
    return this.parts.nodes[fault.nodes[at] as number] as SimNode;
  }

  /** Starts the fault. Returns the function that ends it, or undefined if it had no target. */
  private begin(drawn: Fault): (() => void) | undefined {
    const fault = this.aimed(drawn);
    if (isAction(fault.kind)) return undefined;
    const { network, nodes, clients } = this.parts;
    const { weather } = network;
    const first = this.node(fault, 0);
    const { strength } = fault;
    switch (fault.kind) {
      case 'loss':
        weather.loss = 0.02 + 0.4 * strength;
        return () => {
          weather.loss = 0;
        };
      case 'duplication':
        weather.duplication = 0.5 * strength;
        return () => {
          weather.duplication = 0;
        };
      case 'delay':
        weather.jitterMs = 1 + 1500 * strength ** 4;
        return () => {
          weather.jitterMs = 0;
        };
      case 'reorder':
        weather.reorder = 0.5 * strength;
        weather.jitterMs = 1 + 30 * strength;
        return () => {
          weather.reorder = 0;
          weather.jitterMs = 0;
        };
      case 'partition': {
        // One side has a minority of the nodes, and sometimes a client.
        const size = 1 + Math.floor(strength * (nodes.length / 2));
        const side = new Set(fault.nodes.slice(0, size).map((at) => (nodes[at] as SimNode).id as string));
        for (const [at, client] of clients.entries()) if ((Math.floor(strength * 8) >> at) % 2 === 1) side.add(client);
        return this.cutAll((from, to) => side.has(from) !== side.has(to));
      }
      case 'link': {
        const other = this.node(fault, 1).id;
        return this.cutAll((from, to) => (from === first.id && to === other) || (from === other && to === first.id));
      }
      case 'one-way': {
        // The node receives nothing, or sends nothing, or one link fails in one direction.
        const { id } = first;
        const other = this.node(fault, 1).id;
        if (strength < 0.4) return this.cutAll((from, to) => to === id && !clients.includes(from));
        if (strength < 0.7) return this.cutAll((from, to) => from === id && !clients.includes(to));
        return this.cutAll((from, to) => from === id && to === other);
      }
      case 'lost-answers':
        return this.cutAll((_from, to) => clients.includes(to));
      case 'bridge': {
        // The first node reaches all nodes. The others reach only their own half of the rest.
        const side = new Map(
          fault.nodes.map((at, order) => [(nodes[at] as SimNode).id as string, order === 0 ? 0 : 1 + (order % 2)]),
        );
        for (const [at, client] of clients.entries())
          side.set(client, strength < 0.3 ? 0 : 1 + ((at + Math.floor(strength * 8)) % 2));
        return this.cutAll((from, to) => {
          const sides = [side.get(from) ?? 0, side.get(to) ?? 0];
          return sides[0] !== sides[1] && !sides.includes(0);
        });
      }
      case 'disconnect':
        if (first.endpoint === undefined) return undefined;
        first.endpoint.setConnected(false);
        return () => first.endpoint?.setConnected(true);
      case 'kill':
      case 'power-loss':
        if (!first.isUp) return undefined;
        first.crash(fault.kind === 'power-loss');
        return () => first.start();
      case 'leader-crash':
        this.leaderCrashes++;
        if (first.isUp) {
          first.crash(strength < 0.5);
          this.parts.world.at(400 * strength, () => first.start());
        }
        return () => {
          this.leaderCrashes--;
        };
      case 'power-loss-all':
        for (const node of nodes) if (node.isUp) node.crash(true);
        return () => {
          for (const node of nodes) node.start();
        };
      case 'bit-flip':
        if (!first.isUp || !this.parts.mayLose(first)) return undefined;
        first.crash(strength < 0.5);
        if (!first.machine.flipBit()) return () => first.start();
        this.parts.onLost(first);
        return () => first.start();
      case 'damaged-value':
        // A majority of each value stays intact: the next replica is damaged only after this one is replaced.
        if (!this.parts.mayLose(first) || nodes.some(isDamaged) || !first.machine.damageValues()) return undefined;
        // Cached values are not read from disk, so force disk reads by a snapshot transfer or a restart.
        if (strength >= 0.3)
          this.parts.changeMembership({ ...fault, nodes: fault.nodes.slice(1), strength: strength / 2 });
        else if (first.isUp) {
          first.crash(false);
          return () => first.start();
        }
        return () => {};
      case 'slow-disk':
        first.machine.weather.slowMs = 2 + 1500 * strength ** 3;
        return () => {
          first.machine.weather.slowMs = 0.5;
        };
      case 'hung-disk':
        first.machine.weather.hangsUntilMs = this.parts.world.nowMs + fault.forMs;
        return () => {};
      case 'full-disk':
        // Another program has filled the disk, including part of the node's reserve.
        Object.assign(first.machine.weather, { isFull: true, leftBytes: reserveLeftBytes });
        void first.diskSpace?.look();
        return () => {
          Object.assign(first.machine.weather, { isFull: false, leftBytes: Number.POSITIVE_INFINITY });
        };
      case 'disk-error':
        first.machine.weather.failNext = true;
        return () => {
          first.machine.weather.failNext = false;
          first.start();
        };
      case 'clock-drift': {
        first.life?.settleClock();
        // Leases stay safe under this much drift: votes are withheld for 200 ms, and a lease lasts 150 ms.
        first.clockFault.rate = 0.9 + 0.2 * strength;
        return () => {
          first.life?.settleClock();
          first.clockFault.rate = 1;
        };
      }
      case 'clock-jump': {
        const jumpMs = (strength - 0.5) * maxJumpMs;
        first.clockFault.wallOffsetMs += jumpMs;
        return () => {
          first.clockFault.wallOffsetMs -= jumpMs;
        };
      }
      case 'pause': {
        const { life } = first;
        if (life === undefined || life.isPaused) return undefined;
        life.pause();
        return () => life.resume();
      }
      case 'transfer': {
        const leaders = nodes.flatMap((node) => [...(node.host?.replicas() ?? [])].filter(({ raft }) => raft.isLeader));
        if (leaders.length === 0) return undefined;
        const group = leaders[Math.floor(strength * leaders.length)];
        const to = group?.raft.status.configuration.voters.find((id) => id !== group.replicaId);
        const owner = nodes.find((node) => [...(node.host?.replicas() ?? [])].some((one) => one === group));
        if (group === undefined || to === undefined || owner?.life === undefined) return undefined;
        const { life } = owner;
        life.run(() => {
          group.raft.transferLeadership(to, life.clock.nowMs());
          owner.host?.wake(group);
        });
        return () => {};
      }
      case 'membership':
        return this.parts.changeMembership(fault) ? () => {} : undefined;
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
        return this.parts.onCluster?.(fault);
      default:
        return assertNever(fault.kind, 'kind of fault');
    }
  }

  /**
   * Cuts every link that the predicate selects. The NATS servers notice at once, later, or not before the partition
   * heals.
   */
  private cutAll(isCut: (from: string, to: string) => boolean): () => void {
    const { network, nodes, clients, world } = this.parts;
    const everyone = [...nodes.map(({ id }) => id as string), ...clients];
    const cut: (readonly [string, string])[] = [];
    const noticedAfterMs = world.pick([0, 20, 300, 1e9]);
    for (const from of everyone) {
      for (const to of everyone) {
        if (from === to || !isCut(from, to) || network.isCut(from, to)) continue;
        network.cut(from, to, noticedAfterMs);
        cut.push([from, to]);
      }
    }
    return () => {
      for (const [from, to] of cut) network.mend(from, to);
    };
  }
}
