/**
 * Sends the requests of one watch and chooses their node. The program's connection only lets this client make requests,
 * so it gets no heartbeats. Instead a long poll has a short timeout, and a missing response shows that its node is
 * silent.
 */

import type { KeyFilter, WatchedSequence, WatchedVersions } from '../../protocol/wire/index.js';
import {
  lineageHeader,
  maxTokenInHeader,
  requestHeaders,
  updatesOnlyHeader,
  versionsHeader,
} from '../../protocol/wire/index.js';
import type { Change } from './changes.js';
import { isDenied } from './errors.js';
import { NodeFilter } from './node-filter.js';
import { type SendRequest, textOf } from './requester.js';

/** The timeout of a request that may have to read keys. */
const readMs = 5000;
/** The timeout of a long poll, and how much later its response may arrive. */
const waitMs = 2000;
const lateMs = 200;
/**
 * The maximum number of requests in a row that are addressed to one node. Addressing is costly, because NATS delivers
 * such a request to every node.
 */
const maxNamedRequests = 200;

export type Page = {
  /** An event has no `key` if the key is binary, which JetStream does not allow. */
  readonly events: readonly (Change & { readonly key?: string })[];
  readonly since: string;
  readonly caughtUp: boolean;
  readonly reset?: boolean;
  readonly noLeader?: boolean;
  readonly otherNodes?: readonly string[];
  /** Present if versions were asked for and the bucket is ordered. */
  readonly sequence?: WatchedSequence;
};

type Response = { readonly node: string | undefined; readonly page: Page };

export class WatchRequests {
  /** The nodes that get the next request; undefined stands for any node. */
  private nodes: readonly (string | undefined)[] = [undefined];
  private namedRequests = 0;
  private mayName = true;
  private isCaughtUp = false;
  private hasFailed = false;
  private readonly atNode: NodeFilter;

  /** `liveNode` resolves with the name of a node that responds now, if there is one. `versions` is for an ordered bucket. */
  constructor(
    private readonly ask: SendRequest,
    private readonly filter: KeyFilter,
    private readonly liveNode: () => Promise<string | undefined>,
    private readonly versions?: WatchedVersions,
  ) {
    this.atNode = new NodeFilter(filter);
  }

  /** `isUpdatesOnly` skips the existing keys when there is no token. A node of release 0.2 sends them anyway. */
  async pageAfter(since: string | undefined, isUpdatesOnly: boolean, signal: AbortSignal): Promise<Page> {
    signal.throwIfAborted();
    if (this.hasFailed) this.nodes = this.withAny(this.mayName ? [await this.liveNode()] : []);
    signal.throwIfAborted();
    this.hasFailed = true;
    const timeoutMs = this.isCaughtUp ? waitMs : readMs;
    this.isCaughtUp = false;
    const { node, page } = await this.atNode.ask((filter) =>
      best(this.nodes.map((one) => this.askAt(one, { since, filter }, timeoutMs, isUpdatesOnly))),
    );
    this.hasFailed = false;
    this.isCaughtUp = page.caughtUp;
    this.namedRequests = this.nodes.length === 1 && node !== undefined ? this.namedRequests + 1 : 0;
    if (page.noLeader === true) this.nodes = this.withAny(this.mayName ? (page.otherNodes ?? []) : []);
    else this.nodes = [this.namedRequests < maxNamedRequests ? node : undefined];
    return page;
  }

  private withAny(nodes: readonly (string | undefined)[]): readonly (string | undefined)[] {
    return [...new Set([...nodes, undefined])];
  }

  private async askAt(
    node: string | undefined,
    { since, filter }: { readonly since: string | undefined; readonly filter: string | undefined },
    timeoutMs: number,
    isUpdatesOnly: boolean,
  ): Promise<Response> {
    const { prefix, isOneKey } = this.filter;
    const exact = isOneKey ? true : undefined;
    const question =
      since !== undefined && since.length > maxTokenInHeader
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
      const { data } = await this.ask({ operation, timeoutMs, lateMs, node, ...question });
      return { node, page: JSON.parse(textOf(data)) as Page };
    } catch (error) {
      if (node !== undefined && isDenied(error)) this.mayName = false;
      throw error;
    }
  }
}

/**
 * The first response of a node in contact with the leaders, or else the one with the most events. If all fail, it
 * rejects with the last request's error.
 */
function best(responses: readonly Promise<Response>[]): Promise<Response> {
  const first = new Promise<Response>((resolve) => {
    for (const response of responses) {
      response.then(
        (one) => one.page.noLeader !== true && resolve(one),
        () => {},
      );
    }
  });
  const fullest = Promise.allSettled(responses).then((all) => {
    const given = all.flatMap((one) => (one.status === 'fulfilled' ? [one.value] : []));
    const [most] = given.sort((one, other) => other.page.events.length - one.page.events.length);
    return most ?? (responses.at(-1) as Promise<Response>);
  });
  return Promise.race([first, fullest]);
}
