/**
 * Sends the requests of one watch and chooses their node. The program's connection only lets this client make requests,
 * so it gets no heartbeats. Instead a long poll has a short timeout, and a missing response shows that its node is
 * silent.
 */

import type { KeyFilter, RevisionGap, WatchedSequence, WatchedVersionMode } from '../../protocol/wire/index.js';
import {
  lineageHeader,
  maxHeaderTokenLength,
  requestHeaders,
  updatesOnlyHeader,
  versionsHeader,
} from '../../protocol/wire/index.js';
import type { KvChange } from './changes.js';
import { isDenied } from './errors.js';
import { type SendRequest, textOf } from './requester.js';
import { nodeFilterOf } from './scanning.js';

/** The timeout of a request that may have to read keys. */
const readTimeoutMs = 5000;
/** The timeout of a long poll, and how much later its response may arrive. */
const pollTimeoutMs = 2000;
const lateResponseGraceMs = 200;
/**
 * The maximum number of requests in a row that are addressed to one node. Addressing is costly, because NATS delivers
 * such a request to every node.
 */
const maxAddressedRequests = 200;

export type KvWatchPage = {
  /** An event has no `key` if the key is binary, which JetStream does not allow. */
  readonly events: readonly (KvChange & { readonly key?: string })[];
  readonly since: string;
  readonly caughtUp: boolean;
  readonly reset?: boolean;
  readonly gap?: RevisionGap;
  readonly noLeader?: boolean;
  readonly otherNodes?: readonly string[];
  /** Present if versions were asked for and the bucket is ordered. */
  readonly sequence?: WatchedSequence;
};

type NodeResponse = { readonly node: string | undefined; readonly page: KvWatchPage };

export class WatchRequests {
  /** The nodes that get the next request; undefined stands for any node. */
  private nodes: readonly (string | undefined)[] = [undefined];
  private addressedRequestCount = 0;
  private canAddressNodes = true;
  private isCaughtUp = false;
  private hasFailed = false;
  private readonly nodeFilter: string | undefined;

  /** `findLiveNode` resolves with the name of a node that responds now, if there is one. `versions` is for an ordered bucket. */
  constructor(
    private readonly sendRequest: SendRequest,
    private readonly filter: KeyFilter,
    private readonly findLiveNode: () => Promise<string | undefined>,
    private readonly versions?: WatchedVersionMode,
  ) {
    this.nodeFilter = nodeFilterOf(filter);
  }

  /** `isUpdatesOnly` skips the existing keys when there is no token. */
  async pageAfter(since: string | undefined, isUpdatesOnly: boolean, signal: AbortSignal): Promise<KvWatchPage> {
    signal.throwIfAborted();
    if (this.hasFailed) this.nodes = this.withAnyNode(this.canAddressNodes ? [await this.findLiveNode()] : []);
    signal.throwIfAborted();
    this.hasFailed = true;
    const timeoutMs = this.isCaughtUp ? pollTimeoutMs : readTimeoutMs;
    this.isCaughtUp = false;
    const { node, page } = await bestResponse(
      this.nodes.map((targetNode) => this.requestFromNode(targetNode, since, timeoutMs, isUpdatesOnly)),
    );
    this.hasFailed = false;
    this.isCaughtUp = page.caughtUp;
    this.addressedRequestCount = this.nodes.length === 1 && node !== undefined ? this.addressedRequestCount + 1 : 0;
    if (page.noLeader === true) this.nodes = this.withAnyNode(this.canAddressNodes ? (page.otherNodes ?? []) : []);
    else this.nodes = [this.addressedRequestCount < maxAddressedRequests ? node : undefined];
    return page;
  }

  private withAnyNode(nodes: readonly (string | undefined)[]): readonly (string | undefined)[] {
    return [...new Set([...nodes, undefined])];
  }

  private async requestFromNode(
    node: string | undefined,
    since: string | undefined,
    timeoutMs: number,
    isUpdatesOnly: boolean,
  ): Promise<NodeResponse> {
    const { prefix, isOneKey } = this.filter;
    const filter = this.nodeFilter;
    const exact = isOneKey ? true : undefined;
    const request =
      since !== undefined && since.length > maxHeaderTokenLength
        ? { key: undefined, payload: JSON.stringify({ prefix, exact, filter, since, timeoutMs }) }
        : {
            key: isOneKey ? prefix : `${prefix}>`,
            options: {
              [requestHeaders.exact]: exact,
              [requestHeaders.filter]: filter,
              [requestHeaders.since]: since,
              [lineageHeader]: true,
              [versionsHeader]: this.versions,
              [updatesOnlyHeader]: isUpdatesOnly && since === undefined ? true : undefined,
            },
          };
    const operation = node === undefined ? 'watch' : 'watch-at';
    try {
      const { data } = await this.sendRequest({ operation, timeoutMs, graceMs: lateResponseGraceMs, node, ...request });
      return { node, page: JSON.parse(textOf(data)) as KvWatchPage };
    } catch (error) {
      if (node !== undefined && isDenied(error)) this.canAddressNodes = false;
      throw error;
    }
  }
}

/**
 * The first response of a node in contact with the leaders, or else the one with the most events. If all fail, it
 * rejects with the last request's error.
 */
function bestResponse(responses: readonly Promise<NodeResponse>[]): Promise<NodeResponse> {
  const firstWithLeader = new Promise<NodeResponse>((resolve) => {
    for (const response of responses) {
      response.then(
        (candidate) => candidate.page.noLeader !== true && resolve(candidate),
        () => {},
      );
    }
  });
  const fullest = Promise.allSettled(responses).then((outcomes) => {
    const fulfilled = outcomes.flatMap((candidate) => (candidate.status === 'fulfilled' ? [candidate.value] : []));
    const [fullestResponse] = fulfilled.sort(
      (candidate, other) => other.page.events.length - candidate.page.events.length,
    );
    return fullestResponse ?? (responses.at(-1) as Promise<NodeResponse>);
  });
  return Promise.race([firstWithLeader, fullest]);
}
