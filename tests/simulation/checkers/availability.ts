/**
 * While a majority of the nodes can reach each other, a client that can reach one of them is served, through every API.
 * Who reaches whom follows from the servers and routes alone, and not from where the nodes have put their lanes.
 * A client that was given all servers is served too, within the timeout of its first call, at whichever it begins.
 */
import { isRingraftError, RingraftError } from '../../../src/base/index.js';
import { connectRequests } from '../../../src/client/api/index.js';
import type { KeyClient } from '../../../src/client/core/index.js';
import { connectClient } from '../../../src/client/direct/index.js';
import type { BusMessage } from '../../../src/protocol/transport/index.js';
import { allShards } from '../../../src/protocol/wire/index.js';
import type { BrokenPath } from '../world/servers/server-faults.js';
import type { SharedEndpoint, SharedNetwork } from '../world/servers/shared-network.js';
import type { SimServer } from '../world/servers/sim-server.js';
import { clusterBucket, type SimCluster } from '../world/sim-cluster.js';
import type { SimNode } from '../world/sim-node.js';
import { SimProcess } from '../world/sim-process.js';
import { Violation } from './raft-checks.js';

/** Counted from the moment at which NATS drops the path. */
const servedAfterMs = 10_000;
const timeoutMs = 5000;
/** Each API at each server gets 100 puts, of which one may fail. */
const rounds = 10;
const putsPerRound = 10;
const roundMs = 130;
const maxFailures = 1;

const doors = ['plain', 'jetstream', 'application', 'direct'] as const;
export type ProbedDoor = (typeof doors)[number];

/** A client that stays at one server, or with `hasList` begins there. Its plain and JetStream requests are never repeated. */
export class ServerProbe {
  readonly bus: SharedEndpoint;
  private readonly inbox: string;
  private readonly responseHandlers = new Map<string, (response: BusMessage) => void>();
  private readonly clients: Partial<Record<ProbedDoor, KeyClient>> = {};
  private putCount = 0;

  constructor(
    network: SharedNetwork,
    readonly server: SimServer,
    readonly hasList = false,
  ) {
    const process = new SimProcess(`${hasList ? 'listed-' : ''}probe-${server.name}`, network.world, {
      rate: 1,
      wallOffsetMs: 0,
    });
    this.bus = network[hasList ? 'connectWithList' : 'connect'](process.name, process, server);
    this.inbox = this.bus.newInbox();
    this.bus.subscribe('client', `${this.inbox}.*`, (response) =>
      this.responseHandlers.get(response.subject)?.(response),
    );
  }

  /** Resolves with the reason of a failure, or with undefined. */
  async put(door: ProbedDoor): Promise<string | undefined> {
    const [bucket, key] = [clusterBucket.name, `probe-${this.putCount++ % 97}`];
    try {
      if (door === 'plain') return (await this.request(`kv.put.${bucket}.${key}`)).headers?.['Nats-Service-Error'];
      if (door === 'jetstream') {
        const response = (await this.request(`$KV.${bucket}.${key}`)).payload.toString();
        return 'error' in JSON.parse(response) ? response : undefined;
      }
      await (this.clients[door] as KeyClient).put(bucket, key, 'v');
      return undefined;
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      return error.message;
    }
  }

  /** Uses each client once, so that it has a session and a map that the fault can outdate. */
  async connect(): Promise<void> {
    const { bus, clients } = this;
    const options = { clock: bus.process.clock, random: bus.world.fork(), timeoutMs };
    clients.application = connectRequests(bus, { prefix: 'kv', ...options });
    clients.direct = await connectClient(bus, { cluster: 'sim', ...options });
    await Promise.all([this.put('application'), this.put('direct')]);
  }

  private request(subject: string): Promise<BusMessage> {
    const replyTo = `${this.inbox}.${this.putCount}`;
    return new Promise((resolve, reject) => {
      const timer = this.bus.process.clock.after(timeoutMs, () => reject(new RingraftError('TIMEOUT', 'no response')));
      this.responseHandlers.set(replyTo, (response) => {
        timer.cancel();
        if (response.noResponders) reject(new RingraftError('UNREACHABLE', 'no responders'));
        else resolve(response);
      });
      this.bus.publish('client', subject, Buffer.from('v'), { replyTo });
    });
  }
}

const serversOf = ({ endpoint }: SimNode): readonly SimServer[] =>
  (endpoint as SharedEndpoint | undefined)?.servers ?? [];

export class AvailabilityCheck {
  readonly probes: readonly ServerProbe[];

  constructor(
    private readonly network: SharedNetwork,
    private readonly cluster: SimCluster,
  ) {
    this.probes = [false, true].flatMap((hasList) =>
      network.servers.map((server) => new ServerProbe(network, server, hasList)),
    );
  }

  /** Call it before the fault. */
  async connect(): Promise<void> {
    await Promise.all(this.probes.map((probe) => probe.connect()));
  }

  /** Resolves with the number of servers whose clients had to be served. No other fault may be active. */
  async check({ droppedAtMs }: BrokenPath): Promise<number> {
    const { world } = this.network;
    await world.sleep(droppedAtMs + servedAfterMs - world.nowMs);
    const probes = this.probes.filter(({ server, hasList }) => !hasList && this.reachesMajority(server));
    const listedProbes = probes.length === 0 ? [] : this.probes.filter(({ hasList }) => hasList);
    const results = probes.flatMap((probe) => this.doorsAt(probe.server).map((door) => this.findProblem(probe, door)));
    const listedResults = listedProbes.map((probe) => this.findListedProblem(probe));
    const problems = (await Promise.all([...results, ...listedResults])).filter((problem) => problem !== undefined);
    if (problems.length > 0) throw new Violation('availability', problems.join('; '));
    return probes.length;
  }

  /** A server without any route does not count, because nodes must prefer the two others. */
  private reachesMajority(server: SimServer): boolean {
    const { servers } = this.network;
    const { members, map } = this.cluster;
    const routes = servers.flatMap((a) => servers.filter((b) => a !== b && a.reaches(b)).map((b) => [a, b]));
    return routes.some((ends) => {
      const nodes = members.filter((node) => serversOf(node).some((usable) => ends.includes(usable)));
      const hasMajorities = allShards(map).every(
        ({ replicas }) =>
          2 * replicas.filter(({ nodeId }) => nodes.some(({ id }) => id === nodeId)).length > replicas.length,
      );
      return (
        hasMajorities && nodes.flatMap(serversOf).some((usable) => ends.includes(usable) && server.reaches(usable))
      );
    });
  }

  /** A direct client at one end of a broken route cannot reach a leader that is pinned to the other end. With three nodes, the third leads. */
  private doorsAt(server: SimServer): readonly ProbedDoor[] {
    const { servers, isPinned } = this.network;
    const mayMissLeader =
      isPinned &&
      this.cluster.nodes.length !== 3 &&
      servers.some((other) => !server.reaches(other) && this.reachesMajority(other));
    return doors.filter((door) => door !== 'direct' || !mayMissLeader);
  }

  /** Its two clients share a connection, so the seed chooses the one that has to find the way. */
  private async findListedProblem(probe: ServerProbe): Promise<string | undefined> {
    const door = this.network.world.pick(['application', 'direct'] as const);
    const failure = await probe.put(door);
    return (
      failure &&
      `the ${door} put of a client with all servers, which began at ${probe.server.name}, failed (${failure})`
    );
  }

  private async findProblem(probe: ServerProbe, door: ProbedDoor): Promise<string | undefined> {
    const puts: Promise<string | undefined>[] = [];
    for (let round = 0; round < rounds; round++) {
      for (let put = 0; put < putsPerRound; put++) puts.push(probe.put(door));
      await this.network.world.sleep(roundMs);
    }
    const failures = (await Promise.all(puts)).filter((failure) => failure !== undefined);
    if (failures.length <= maxFailures) return undefined;
    return `${failures.length} of ${puts.length} ${door} puts at ${probe.server.name} failed (${failures[0]})`;
  }
}
