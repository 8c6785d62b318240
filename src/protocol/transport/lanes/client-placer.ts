/**
 * Moves a client that was given several nats-servers away from one at which it is not served (docs/internals/cluster.md,
 * "Lanes"). An application's login may not publish to its own inbox, so the probe is the ping of service discovery.
 *
 * Invariants:
 * 1. A client whose calls are served sends no probe, and has no spare.
 * 2. It leaves its server only for one that reaches more nodes, or as many while its own is slow.
 */
import { Backoff, type Clock, pauseUnlessAborted, type Timer, withDeadline } from '../../../base/index.js';
import { clusterQueryOf, parseRollCallResponse, rollCallSubject, withPartJoining } from '../../wire/index.js';
import type { Bus, BusMessage, ServerPlacer, ServerResponse } from '../bus.js';
import { ackedStreamName } from '../inbox.js';
import { gather } from '../request-reply.js';
import type { MovableLane, Spare, Spares } from './movable-lane.js';
import { leastCutOff, minSlowDelayMs, slowDelayMsOf } from './server-ranking.js';

const tickMs = 100;
/** How long all nodes have to respond at the client's own server, before the client opens spares. */
const ownRollCallMs = 300;
/** A comparison lasts this long, unless another server has been the better one for `ticksBeforeMove`. */
const ticksPerComparison = 7;
const ticksBeforeMove = 3;
/** The pause between two reviews. Its limit and a review together stay within the five seconds that the manual promises. */
const reviewBackoff = new Backoff(25, 2000);
/** A question waits no longer for a server that does not greet. */
const maxLoginWaitMs = 2000;
/** After this time without a doubt, the spares are closed, and the pauses begin anew. */
const calmMs = 10_000;

/** What the probes through one server have shown so far. */
type ServerRecord = { readonly nodes: Set<unknown>; delayMs: number };

export type ClientPlacerDeps = {
  readonly bus: Bus;
  readonly clock: Clock;
  readonly lane: MovableLane;
  readonly openSpares: () => Spares;
};

/** Empty if the client should stay. */
function betterServers(ownServer: string, records: ReadonlyMap<string, ServerRecord>): readonly string[] {
  const best = leastCutOff([...records], ([, { nodes }]) => -nodes.size).filter(([, { nodes }]) => nodes.size > 0);
  const slowDelayMs = slowDelayMsOf(best.map(([, { delayMs }]) => delayMs));
  const servers = best.filter(([, { delayMs }]) => delayMs < slowDelayMs).map(([server]) => server);
  return servers.includes(ownServer) ? [] : servers;
}

export class ClientPlacer implements ServerPlacer {
  cluster: string | undefined;
  /** These two lead to the login. `util.inspect` and loggers cannot see a private field. */
  readonly #deps: ClientPlacerDeps;
  #spares: Spares | undefined;
  private sparesOpenedMs = 0;
  private calmTimer: Timer | undefined;
  private currentReview: Promise<boolean> | undefined;
  private reviewCount = 0;
  /** NATS would log every further probe. */
  private isDenied = false;
  private readonly closeController = new AbortController();

  constructor(deps: ClientPlacerDeps) {
    this.#deps = deps;
    deps.bus.onError((_lane, { fields }) => {
      this.isDenied ||= fields.subject === rollCallSubject;
    });
    deps.bus.onConnectionChange(() => {
      this.isDenied = false;
    });
  }

  review(): Promise<boolean> {
    this.currentReview ??= this.moveIfBetter().finally(() => {
      this.currentReview = undefined;
    });
    return this.currentReview;
  }

  private async moveIfBetter(): Promise<boolean> {
    const { bus, lane } = this.#deps;
    this.postponeCalm();
    if (this.reviewCount++ > 0) await this.pause(reviewBackoff.delayMs(this.reviewCount - 1));
    const { server } = lane;
    if (server === undefined || this.isDenied || this.isClosed) return false;
    const ownRecord = { nodes: new Set(), delayMs: Number.POSITIVE_INFINITY };
    const isServed = await this.reachesAllNodes(ownRecord);
    if (isServed || this.isDenied) return false;
    const targets = await this.compareServers(server, ownRecord);
    if (targets.length > 0 && lane.server === server) await lane.moveTo(targets);
    return lane.server !== server && bus.isConnected('client');
  }

  private async reachesAllNodes(record: ServerRecord): Promise<boolean> {
    const { bus, clock, lane } = this.#deps;
    let nodeCount = Number.POSITIVE_INFINITY;
    this.measureDelay(lane, record);
    await gather(bus, clock, {
      subject: rollCallSubject,
      payload: Buffer.from(clusterQueryOf(this.cluster)),
      timeoutMs: ownRollCallMs,
      signal: this.closeController.signal,
      ignoresDenial: true,
      parse: (message) => {
        nodeCount = this.recordResponse(record, message) ?? nodeCount;
        return message;
      },
      waitMsAfter: ({ noResponders }) => (noResponders || record.nodes.size >= nodeCount ? 0 : undefined),
    });
    return record.nodes.size >= nodeCount && record.delayMs < minSlowDelayMs;
  }

  /** The own server is probed through its spare too, because the lane may have a backlog. */
  private async compareServers(ownServer: string, ownRecord: ServerRecord): Promise<readonly Spare[]> {
    const records = new Map([[ownServer, ownRecord]]);
    const probes = new Map<Spare, () => void>();
    const payload = Buffer.from(clusterQueryOf(this.cluster));
    let targets: readonly Spare[] = [];
    for (let tick = 0, worseTicks = 0; worseTicks < ticksBeforeMove && !this.isClosed; tick++) {
      if (tick >= ticksPerComparison && worseTicks === 0) break;
      for (const spare of this.refillSpares().all.filter((candidate) => !probes.has(candidate))) {
        const record = records.get(spare.server) ?? { nodes: new Set(), delayMs: Number.POSITIVE_INFINITY };
        records.set(spare.server, record);
        this.measureDelay(spare, record);
        probes.set(
          spare,
          spare.request(rollCallSubject, payload, (message) => this.recordResponse(record, message)),
        );
      }
      await this.pause(tickMs);
      const servers = betterServers(ownServer, records);
      targets = [...probes.keys()].filter(({ server }) => servers.includes(server));
      worseTicks = targets.length > 0 ? worseTicks + 1 : 0;
    }
    for (const endProbe of probes.values()) endProbe();
    return targets;
  }

  private measureDelay({ connection }: MovableLane | Spare, record: ServerRecord): void {
    const { clock } = this.#deps;
    const sentMs = clock.nowMs();
    void connection?.flush().then((isAnswered) => {
      if (isAnswered) record.delayMs = Math.min(record.delayMs, clock.nowMs() - sentMs);
    });
  }

  /** Returns the number of nodes in the cluster, if the response is from one of them. */
  private recordResponse({ nodes }: ServerRecord, { payload }: BusMessage): number | undefined {
    const { id, metadata, nodeCount } = parseRollCallResponse(payload);
    if (id === undefined || metadata?.cluster !== (this.cluster ?? metadata?.cluster)) return undefined;
    nodes.add(id);
    return nodeCount;
  }

  /** The lane's own server is asked too, because the lane may have moved there since it sent the request. */
  async askEveryServer(subject: string, payload: Buffer, signal: AbortSignal): Promise<ServerResponse | undefined> {
    const requests = new Map<Spare, () => void>();
    let response: ServerResponse | undefined;
    const withoutResponders = new Set<Spare>();
    while (response === undefined && !signal.aborted && !this.isClosed) {
      const spares = this.refillSpares();
      for (const spare of spares.all.filter((other) => !requests.has(other))) {
        const receive = (message: BusMessage): void => {
          const server = spare.server === this.#deps.lane.server ? undefined : spare.name;
          if (message.noResponders) withoutResponders.add(spare);
          else if (ackedStreamName(message.payload) === undefined) response ??= { message, server };
        };
        requests.set(spare, spare.request(subject, payload, withPartJoining(receive)));
      }
      const awaitsLogin = spares.hasUntriedServer && this.#deps.clock.nowMs() < this.sparesOpenedMs + maxLoginWaitMs;
      if (!awaitsLogin && spares.all.every((spare) => withoutResponders.has(spare))) break;
      await pauseUnlessAborted(this.#deps.clock, tickMs / 4, signal);
    }
    for (const endRequest of requests.values()) endRequest();
    return response;
  }

  private refillSpares(): Spares {
    this.postponeCalm();
    if (this.#spares === undefined) this.sparesOpenedMs = this.#deps.clock.nowMs();
    this.#spares ??= this.#deps.openSpares();
    this.#spares.refill([]);
    return this.#spares;
  }

  private postponeCalm(): void {
    this.calmTimer?.cancel();
    if (!this.isClosed) this.calmTimer = this.#deps.clock.after(calmMs, () => this.closeSpares());
  }

  private closeSpares(): void {
    this.#spares?.close();
    this.#spares = undefined;
    this.reviewCount = 0;
  }

  private pause(delayMs: number): Promise<void> {
    return pauseUnlessAborted(this.#deps.clock, delayMs, this.closeController.signal);
  }

  private get isClosed(): boolean {
    return this.closeController.signal.aborted;
  }

  close(): void {
    this.closeController.abort();
    this.calmTimer?.cancel();
    this.closeSpares();
  }
}

/** Waits for a review, if there is one, before a request gives up. It leaves time for one more attempt. */
export const hasMovedBy = (
  clock: Clock,
  review: Promise<boolean> | undefined,
  deadlineMs: number,
): Promise<boolean> | false =>
  review !== undefined && withDeadline(clock, Math.max(0, deadlineMs - clock.nowMs() - 2 * tickMs), review, false);
