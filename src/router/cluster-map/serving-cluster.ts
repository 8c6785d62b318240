/**
 * Keeps a client with the cluster that serves, although strays answer on the same subjects
 * (docs/internals/recovery.md, "Strays"). Only a cluster with a majority has a manager that responds with its map.
 *
 * Invariants:
 * 1. The client leaves a cluster with an id only for one that shows a majority. A node's router never does.
 * 2. It uses scoped subjects only once it knows of a stray and has had a response on one. A login or an account import
 *    may list the plain subjects one by one.
 */
import { emptyBytes, isRingraftError, RingraftError } from '../../base/index.js';
import type { Inbox } from '../../protocol/transport/index.js';
import {
  type ClusterMap,
  type ClusterMapAnswer,
  clusterIdOf,
  managerSubject,
  mapSubject,
  scopedSubject,
  usesScopedSubjects,
} from '../../protocol/wire/index.js';
import { parseResponse } from './map-source.js';

const maxRequestMs = 1000;
const maxForeignOnlyResponses = 10;
const mapRequest = Buffer.from(JSON.stringify({ op: 'map' }));

const withoutLeaders = (map: ClusterMap): ClusterMapAnswer => ({ map, leaders: map.shards.map(() => null) });

export class ServingCluster {
  private knownMap: ClusterMap | undefined;
  private scopeClusterId: string | undefined;
  /** The map requests in a row that only another cluster has answered, without knowing of strays. */
  private foreignOnlyResponseCount = 0;
  /** The subjects that NATS has denied. It would log every further attempt. */
  private readonly deniedSubjects = new Set<string>();

  /** `localNodeMap` returns the map of the node in this process. */
  constructor(
    private readonly inbox: Inbox,
    private readonly localNodeMap: (() => ClusterMap) | undefined,
  ) {}

  /** The subject on which a request for `subject` reaches only the chosen cluster, where that is necessary. */
  scopeSubject(subject: string): string {
    return this.scopeClusterId === undefined ? subject : scopedSubject(subject, this.scopeClusterId);
  }

  /** The id of the chosen cluster. Commands carry it, because a stray may have appeared since the last map. */
  get clusterId(): string | undefined {
    return this.knownMap && clusterIdOf(this.knownMap);
  }

  /** Returns `response`, or the serving cluster's if it is a stray's. Rejects with NO_LEADER if only a stray responds. */
  async select(response: ClusterMapAnswer, remainingMs: number): Promise<ClusterMapAnswer> {
    const localMap = this.localNodeMap?.();
    if (localMap !== undefined) {
      const localClusterId = clusterIdOf(localMap);
      return localClusterId === undefined || localClusterId === clusterIdOf(response.map)
        ? response
        : withoutLeaders(localMap);
    }
    // At most three requests follow.
    const timeoutMs = Math.min(maxRequestMs, remainingMs / 3);
    const chosenResponse = this.mayBeStray(response) ? await this.resolve(response, timeoutMs) : response;
    const id = clusterIdOf(chosenResponse.map);
    const needsScope = this.scopeClusterId !== id && (chosenResponse !== response || response.hasStrays === true);
    const scopedResponse = needsScope ? await this.requestScopedMap(chosenResponse.map, timeoutMs) : undefined;
    this.knownMap = chosenResponse.map;
    this.foreignOnlyResponseCount = 0;
    this.scopeClusterId =
      scopedResponse !== undefined || (this.scopeClusterId === id && usesScopedSubjects(chosenResponse.map))
        ? id
        : undefined;
    return scopedResponse ?? chosenResponse;
  }

  private mayBeStray({ map, leaders, hasStrays }: ClusterMapAnswer): boolean {
    const knownMap = this.knownMap;
    if (knownMap !== undefined && clusterIdOf(knownMap) === clusterIdOf(map)) return false;
    if (knownMap !== undefined && clusterIdOf(knownMap) !== undefined) return true;
    // The nodes of a fenced cluster would know if another cluster were running.
    return leaders.includes(null) && (hasStrays === true || !usesScopedSubjects(map));
  }

  private async resolve(response: ClusterMapAnswer, timeoutMs: number): Promise<ClusterMapAnswer> {
    const { knownMap } = this;
    // A passive subscriber suppresses "no responders". Silence then counts, once the other cluster has had the time to notice ours.
    this.foreignOnlyResponseCount =
      usesScopedSubjects(response.map) && response.hasStrays !== true ? this.foreignOnlyResponseCount + 1 : 0;
    const ownClusterResponse =
      this.foreignOnlyResponseCount > maxForeignOnlyResponses
        ? undefined
        : knownMap && (await this.requestScopedMap(knownMap, timeoutMs));
    // The nodes of a fenced cluster withdraw if it has lost its majority for long.
    if (ownClusterResponse !== undefined) return ownClusterResponse;
    const { cluster } = response.map;
    const managerMap = (await this.requestMap(managerSubject(cluster), mapRequest, timeoutMs))?.map;
    if (managerMap !== undefined)
      return clusterIdOf(managerMap) === clusterIdOf(response.map) ? response : withoutLeaders(managerMap);
    if (knownMap === undefined || clusterIdOf(knownMap) === undefined) return response;
    // Leaders prove a majority too, for a login that cannot reach the manager.
    if (
      response.leaders.some((leader) => leader !== null) &&
      (usesScopedSubjects(response.map) || !usesScopedSubjects(knownMap))
    )
      return response;
    const message = `the only responding node belongs to another cluster named ${cluster}, which has no majority; check that the nodes of the original cluster are running`;
    throw new RingraftError('NO_LEADER', message);
  }

  /** Requests the map from any node of the cluster of `map`, and from no other. Rejects with TIMEOUT, which proves nothing. */
  private async requestScopedMap(map: ClusterMap, timeoutMs: number): Promise<ClusterMapAnswer | undefined> {
    const id = clusterIdOf(map);
    if (id === undefined || !usesScopedSubjects(map)) return undefined;
    return this.requestMap(scopedSubject(mapSubject(map.cluster), id), emptyBytes, timeoutMs, true);
  }

  private async requestMap(
    subject: string,
    payload: Buffer,
    timeoutMs: number,
    mustRespond = false,
  ): Promise<ClusterMapAnswer | undefined> {
    if (this.deniedSubjects.has(subject)) return undefined;
    try {
      const response = await this.inbox.request(subject, payload, timeoutMs);
      const { map, leaders = [], hasStrays } = parseResponse<Partial<ClusterMapAnswer>>(response);
      return map !== undefined && Array.isArray(map.shards)
        ? { map, leaders, ...(hasStrays === true && { hasStrays }) }
        : undefined;
    } catch (error) {
      if (!isRingraftError(error) || error.code === 'CLOSED' || (mustRespond && error.code === 'TIMEOUT')) throw error;
      if (error.code === 'DENIED') this.deniedSubjects.add(subject);
      return undefined;
    }
  }
}
