/**
 * Tests every path between the nats-servers. In each round, each spare publishes a probe that all spares should receive.
 * The path from a server to itself tests that server. NATS forwards a message over one route at most, so a broken route
 * separates the clients of its two ends, while the clients of a third server reach both.
 *
 * Invariants:
 * 1. A probe is late only in comparison with another that has arrived. A fault of this node's own network breaks no path.
 * 2. A route is judged only while both its servers respond.
 * 3. Time is counted in ticks, between which the sockets are read, so a pause of this process does not count.
 * 4. An advertised server counts only once a probe has crossed its route to one that counts. Another NATS cluster may have the same name.
 */
import { leastCutOff, type Spare, type Spares, slowDelayMsOf } from '../../../protocol/transport/index.js';
import type { NatsPathsStatus } from '../../../protocol/wire/index.js';

/** The shortest time between two calls of `tick`. */
export const probeTickMs = 50;
/** A round in which a probe is missing ends after half this time, and the next one follows at once. */
const ticksPerRound = 20;
/** A round whose probe is only late is shorter, and counts for that much less. A busy server is not late in all of them. */
const missesIfBroken = 3;
/** A struggling server or route must not make the lanes flap. */
const successesIfRepaired = 5;
/** What is known of a server outlasts its spare by this many rounds, because a lane may have taken that. */
const roundsWithoutSpare = 5;
/** A frozen server stays in the status until it counts as unreachable, which takes two timeouts. */
const roundsWithoutSpareIfSlow = 15;
const startupRounds = 10;

type Path = {
  state: 'untested' | 'works' | 'broken';
  /** The consecutive rounds that contradict the state. */
  streak: number;
  /** The last round whose probe has arrived. */
  arrivedRound: number;
};

type ProbedServer = {
  spare: Spare;
  /** The last round that began while the server had a spare. */
  seenRound: number;
  /** It has appeared after the node's start, and has had no working route yet, so it hardly has clients. */
  isNewcomer: boolean;
  hasRoute: boolean;
  /** The round trip of its last probe to itself. */
  delayMs: number;
  readonly pathsTo: WeakMap<ProbedServer, Path>;
};

const pathOf = (from: ProbedServer, to: ProbedServer): Path =>
  from.pathsTo.getOrInsert(to, { state: 'untested', streak: 0, arrivedRound: 0 });

const isBroken = (from: ProbedServer, to: ProbedServer): boolean => pathOf(from, to).state === 'broken';
const isFailing = (from: ProbedServer, to: ProbedServer): boolean =>
  isBroken(from, to) && pathOf(from, to).streak === 0;
const areCut = (a: ProbedServer, b: ProbedServer): boolean => isBroken(a, b) || isBroken(b, a);

const isMember = ({ spare, hasRoute }: ProbedServer): boolean => spare.isConfigured || hasRoute;

function recordResult(path: Path, hasArrived: boolean, missWeight: number): void {
  const state = hasArrived ? 'works' : 'broken';
  path.streak = state === path.state ? 0 : path.streak + (hasArrived ? 1 : missWeight);
  const neededStreak = hasArrived ? (path.state === 'broken' ? successesIfRepaired : 1) : missesIfBroken;
  if (path.streak >= neededStreak) Object.assign(path, { state, streak: 0 });
}

export class PathProbes {
  private readonly servers = new Map<string, ProbedServer>();
  private round = 0;
  private ticksInRound = 0;
  /** The servers of the round, until it is judged. */
  private participants: ProbedServer[] = [];
  private ticksSinceFirstArrival = 0;
  /** The servers that respond, and those of them at which a lane reaches the most clients. */
  private responsive: readonly ProbedServer[] = [];
  private best: readonly ProbedServer[] = [];

  constructor(private readonly spares: Spares) {
    spares.onProbe = (receiver, text) => {
      const [round, sender = ''] = text.split(' ');
      const [from, to] = [this.servers.get(sender), this.servers.get(receiver.server)];
      if (from === undefined || to === undefined || Number(round) !== this.round) return;
      pathOf(from, to).arrivedRound = this.round;
      if (from === to) from.delayMs = this.ticksInRound * probeTickMs;
      else if (isMember(from) || isMember(to)) for (const end of [from, to]) end.hasRoute = true;
    };
  }

  /** The spares of the best servers that have passed a test. */
  get targets(): readonly Spare[] {
    const isTested = (server: ProbedServer): boolean =>
      this.best.length === 1 || this.best.some((other) => other !== server && pathOf(other, server).state === 'works');
    return this.spares.all.filter((spare) =>
      this.best.some((server) => server.spare.server === spare.server && isTested(server)),
    );
  }

  /**
   * `cutOff`: the server responds, but another has more working routes. A route whose probes arrive again is no fault,
   * because the routes of a server that returns do not all count as repaired in the same round.
   */
  faultOf(id: string): 'slow' | 'cutOff' | undefined {
    const server = this.servers.get(id);
    if (server === undefined || this.best.includes(server)) return undefined;
    if (isBroken(server, server)) return 'slow';
    return this.responsive.some((other) => isFailing(server, other) || isFailing(other, server)) ? 'cutOff' : undefined;
  }

  hasBrokenRoute(id: string): boolean {
    const server = this.responsive.find(({ spare }) => spare.server === id);
    return server !== undefined && this.responsive.some((other) => areCut(server, other));
  }

  get hasAnyBrokenRoute(): boolean {
    return this.best.length < this.responsive.length;
  }

  /** Whether the server belongs to the node's NATS cluster, as far as the node can tell. */
  isMember({ server: id, isConfigured }: Spare): boolean {
    return isConfigured || this.servers.get(id)?.hasRoute === true;
  }

  nameOf(id: string | undefined): string | undefined {
    return id && this.servers.get(id)?.spare.name;
  }

  get faults(): Omit<NatsPathsStatus, 'server'> {
    const { responsive, spares } = this;
    const { unreachable } = spares;
    const slow = [...this.servers.values()].filter((server) => isMember(server) && isBroken(server, server));
    return {
      brokenServers: [...new Set([...unreachable, ...slow.map(({ spare }) => spare.name)])].map((server) => ({
        server,
        state: unreachable.includes(server) ? 'unreachable' : 'slow',
      })),
      brokenRoutes: responsive.flatMap((from) =>
        responsive.filter((to) => isBroken(from, to)).map((to) => ({ from: from.spare.name, to: to.spare.name })),
      ),
    };
  }

  /** Returns whether a round has ended. Between regions a server may be distant, and is slow only if its probe is missing. */
  tick(isOneRegion: boolean): boolean {
    const { participants } = this;
    const isComplete = participants.every((from) => participants.every((to) => this.hasArrived(from, to)));
    if (participants.some((server) => this.hasArrived(server, server))) this.ticksSinceFirstArrival++;
    const isOverdue = !isComplete && this.ticksSinceFirstArrival >= ticksPerRound / 2;
    const isInDoubt = participants.length > 0 && (isComplete || isOverdue) && this.judgeRound(isOneRegion);
    const hasNewServer = isComplete && this.spares.all.some(({ server }) => !this.servers.has(server));
    const hasRoundEnded = ++this.ticksInRound >= ticksPerRound || isOverdue || isInDoubt || hasNewServer;
    if (hasRoundEnded) this.beginRound();
    return hasRoundEnded;
  }

  private hasArrived(from: ProbedServer, to: ProbedServer): boolean {
    return pathOf(from, to).arrivedRound === this.round;
  }

  private beginRound(): void {
    const round = ++this.round;
    this.ticksInRound = 0;
    this.ticksSinceFirstArrival = 0;
    const servers = this.spares.all.map((spare) => {
      const isNewcomer = round > startupRounds;
      const server = this.servers.get(spare.server) ?? {
        pathsTo: new WeakMap(),
        isNewcomer,
        hasRoute: false,
        delayMs: 0,
      };
      return Object.assign(server, { spare, seenRound: round });
    });
    for (const server of servers) this.servers.set(server.spare.server, server);
    for (const server of this.servers.values()) server.delayMs = Number.POSITIVE_INFINITY;
    for (const [id, server] of this.servers) {
      const isSlow = isBroken(server, server) && !servers.some(({ spare }) => spare.name === server.spare.name);
      if (round - server.seenRound > (isSlow ? roundsWithoutSpareIfSlow : roundsWithoutSpare)) this.servers.delete(id);
    }
    // A single server has nothing to be compared with.
    if (this.servers.size === 1) for (const server of servers) server.pathsTo.delete(server);
    // The spare's own pings may end it before a slow server has been judged.
    const participants = [...this.servers.values()].filter(
      (server) => servers.includes(server) || pathOf(server, server).streak > 0,
    );
    this.participants = participants.length > 1 ? participants : [];
    for (const { spare } of participants.length > 1 ? servers : []) spare.sendProbe(`${round} ${spare.server}`);
    this.rankServers();
  }

  /** Returns whether a server has been late, and does not count as slow yet. */
  private judgeRound(isOneRegion: boolean): boolean {
    const participants = this.participants.splice(0);
    const slowDelayMs = isOneRegion
      ? slowDelayMsOf(participants.filter(isMember).map(({ delayMs }) => delayMs))
      : Number.POSITIVE_INFINITY;
    const isOnTime = ({ delayMs }: ProbedServer): boolean => delayMs < slowDelayMs;
    const missWeight = Math.min(1, (this.ticksInRound + 1) / (ticksPerRound / 2));
    for (const from of participants) {
      recordResult(pathOf(from, from), isOnTime(from), missWeight);
      for (const to of participants.filter((other) => other !== from)) {
        if (this.hasArrived(from, to)) to.isNewcomer = false;
        if (isOnTime(from) && isOnTime(to)) recordResult(pathOf(from, to), this.hasArrived(from, to), 1);
      }
    }
    this.rankServers();
    return participants.some((server) => !isOnTime(server) && !isBroken(server, server));
  }

  /** Of two equal servers that are cut off from each other, all nodes choose that with the lower id. */
  private rankServers(): void {
    const responsive = [...this.servers.values()].filter((server) => isMember(server) && !isBroken(server, server));
    const candidates = leastCutOff(responsive, (server) => responsive.filter((other) => areCut(server, other)).length);
    const [first] = candidates.toSorted(
      (a, b) => Number(a.isNewcomer) - Number(b.isNewcomer) || (a.spare.server < b.spare.server ? -1 : 1),
    );
    this.responsive = responsive;
    this.best = candidates.filter((server) => first && !areCut(server, first));
  }
}
