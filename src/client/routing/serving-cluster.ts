/**
 * Keeps a client with the cluster that serves, although strays answer on the same subjects
 * (docs/internals/architecture.md, "Strays"). Only a cluster with a majority has a manager that responds with its map.
 *
 * Invariants:
 * 1. The client leaves a cluster with an id only for one that shows a majority. A node's own client never does.
 * 2. It uses scoped subjects only once it knows of a stray and has had a response on one. A login or an account import
 *    may list the plain subjects one by one.
 */
import { emptyBytes, isRingraftError, RingraftError } from '../../base/index.js';
import type { Inbox } from '../../protocol/transport/index.js';
import {
  type ClusterMap,
  type ClusterMapAnswer,
  clusterIdOf,
  isFenced,
  managerSubject,
  mapSubject,
  scopedSubject,
} from '../../protocol/wire/index.js';
import { parseAnswer } from './map-source.js';

const maxRequestMs = 1000;
const maxSilentRounds = 10;
const mapRequest = Buffer.from(JSON.stringify({ op: 'map' }));

const withoutLeaders = (map: ClusterMap): ClusterMapAnswer => ({ map, leaders: map.shards.map(() => null) });

export class ServingCluster {
  private known: ClusterMap | undefined;
  private scope: string | undefined;
  /** The map requests in a row that only another cluster has answered, without knowing of strays. */
  private silentRounds = 0;
  /** The subjects that NATS has denied. It would log every further attempt. */
  private readonly denied = new Set<string>();

  /** `homeMap` returns the map of the node in this process. */
  constructor(
    private readonly inbox: Inbox,
    private readonly homeMap: (() => ClusterMap) | undefined,
  ) {}

  /** The subject on which a request for `subject` reaches only the chosen cluster, where that is necessary. */
  route(subject: string): string {
    return this.scope === undefined ? subject : scopedSubject(subject, this.scope);
  }

  /** The id of the chosen cluster. Commands carry it, because a stray may have appeared since the last map. */
  get clusterId(): string | undefined {
    return this.known && clusterIdOf(this.known);
  }

  /** Returns `answer`, or the serving cluster's if it is a stray's. Rejects with NO_LEADER if only a stray responds. */
  async select(answer: ClusterMapAnswer, leftMs: number): Promise<ClusterMapAnswer> {
    const home = this.homeMap?.();
    if (home !== undefined) {
      const homeId = clusterIdOf(home);
      return homeId === undefined || homeId === clusterIdOf(answer.map) ? answer : withoutLeaders(home);
    }
    // At most three requests follow.
    const timeoutMs = Math.min(maxRequestMs, leftMs / 3);
    const chosen = this.isDoubtful(answer) ? await this.resolve(answer, timeoutMs) : answer;
    const id = clusterIdOf(chosen.map);
    const needsScope = this.scope !== id && (chosen !== answer || answer.hasStrays === true);
    const scoped = needsScope ? await this.askNodes(chosen.map, timeoutMs) : undefined;
    this.known = chosen.map;
    this.silentRounds = 0;
    this.scope = scoped !== undefined || (this.scope === id && isFenced(chosen.map)) ? id : undefined;
    return scoped ?? chosen;
  }

  private isDoubtful({ map, leaders, hasStrays }: ClusterMapAnswer): boolean {
    const known = this.known;
    if (known !== undefined && clusterIdOf(known) === clusterIdOf(map)) return false;
    if (known !== undefined && clusterIdOf(known) !== undefined) return true;
    // The nodes of a fenced cluster would know if another cluster were running.
    return leaders.includes(null) && (hasStrays === true || !isFenced(map));
  }

  private async resolve(answer: ClusterMapAnswer, timeoutMs: number): Promise<ClusterMapAnswer> {
    const { known } = this;
    // A passive subscriber suppresses "no responders". Silence then counts, once the other cluster has had the time to notice ours.
    this.silentRounds = isFenced(answer.map) && answer.hasStrays !== true ? this.silentRounds + 1 : 0;
    const own = this.silentRounds > maxSilentRounds ? undefined : known && (await this.askNodes(known, timeoutMs));
    // The nodes of a fenced cluster withdraw if it has lost its majority for long.
    if (own !== undefined) return own;
    const { cluster } = answer.map;
    const managed = (await this.ask(managerSubject(cluster), mapRequest, timeoutMs))?.map;
    if (managed !== undefined)
      return clusterIdOf(managed) === clusterIdOf(answer.map) ? answer : withoutLeaders(managed);
    if (known === undefined || clusterIdOf(known) === undefined) return answer;
    // Leaders prove a majority too, for a login that cannot reach the manager.
    if (answer.leaders.some((leader) => leader !== null) && (isFenced(answer.map) || !isFenced(known))) return answer;
    const message = `the only responding node belongs to another cluster named ${cluster}, which has no majority; check that the nodes of the original cluster are running`;
    throw new RingraftError('NO_LEADER', message);
  }

  /** Requests the map from any node of the cluster of `map`, and from no other. Rejects with TIMEOUT, which proves nothing. */
  private async askNodes(map: ClusterMap, timeoutMs: number): Promise<ClusterMapAnswer | undefined> {
    const id = clusterIdOf(map);
    if (id === undefined || !isFenced(map)) return undefined;
    return this.ask(scopedSubject(mapSubject(map.cluster), id), emptyBytes, timeoutMs, true);
  }

  private async ask(
    subject: string,
    payload: Buffer,
    timeoutMs: number,
    mustRespond = false,
  ): Promise<ClusterMapAnswer | undefined> {
    if (this.denied.has(subject)) return undefined;
    try {
      const response = await this.inbox.request(subject, payload, timeoutMs);
      const { map, leaders = [], hasStrays } = parseAnswer<Partial<ClusterMapAnswer>>(response);
      return map !== undefined && Array.isArray(map.shards)
        ? { map, leaders, ...(hasStrays === true && { hasStrays }) }
        : undefined;
    } catch (error) {
      if (!isRingraftError(error) || error.code === 'CLOSED' || (mustRespond && error.code === 'TIMEOUT')) throw error;
      if (error.code === 'DENIED') this.denied.add(subject);
      return undefined;
    }
  }
}
