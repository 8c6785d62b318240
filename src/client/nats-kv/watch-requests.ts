/**
 * The requests of one watch, and which node gets them. The program's connection only lets this client make requests, so it hears no beats:
 * a request that waits for a change has a short time-out, and a missing response shows that its node is silent.
 */
import { lineageHeader, maxTokenInHeader, requestHeaders, updatesOnlyHeader } from '../../protocol/wire/index.js';
import { type Ask, textOf } from './asking.js';
import type { Change } from './changes.js';
import { isDenied } from './errors.js';
import type { KeyFilter } from './keys.js';

/** Of a request that may have to read keys. */
const readMs = 5000;
/** Of a request that waits for a change, and how much later its response may come. */
const waitMs = 2000;
const lateMs = 200;
/** Every node receives a request that names a node, so one is named only for so many requests. */
const maxNamedRequests = 200;

export type Page = {
  /** Without a key: it is no text, and none of JetStream's. */
  readonly events: readonly (Change & { readonly key?: string })[];
  readonly since: string;
  readonly caughtUp: boolean;
  readonly reset?: boolean;
  readonly noLeader?: boolean;
  readonly otherNodes?: readonly string[];
};

type Response = { readonly node: string | undefined; readonly page: Page };

export class WatchRequests {
  /** The nodes that get the next request; undefined stands for any node. */
  private nodes: readonly (string | undefined)[] = [undefined];
  private namedRequests = 0;
  private mayName = true;
  private isCaughtUp = false;
  private hasFailed = false;

  /** `liveNode`: the name of a node that answers now, if there is one. */
  constructor(
    private readonly ask: Ask,
    private readonly filter: KeyFilter,
    private readonly liveNode: () => Promise<string | undefined>,
  ) {}

  /** `isUpdatesOnly`: without a token, the existing keys are not wanted. A node of release 0.2 sends them all the same. */
  async pageAfter(since: string | undefined, isUpdatesOnly = false): Promise<Page> {
    if (this.hasFailed) this.nodes = this.withAny(this.mayName ? [await this.liveNode()] : []);
    this.hasFailed = true;
    const timeoutMs = this.isCaughtUp ? waitMs : readMs;
    this.isCaughtUp = false;
    const { node, page } = await best(this.nodes.map((one) => this.askAt(one, since, timeoutMs, isUpdatesOnly)));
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
    since: string | undefined,
    timeoutMs: number,
    isUpdatesOnly: boolean,
  ): Promise<Response> {
    const { prefix, isOneKey } = this.filter;
    const exact = isOneKey ? true : undefined;
    const question =
      since !== undefined && since.length > maxTokenInHeader
        ? { key: undefined, payload: JSON.stringify({ prefix, exact, since, timeoutMs }) }
        : {
            key: isOneKey ? prefix : `${prefix}>`,
            options: {
              [requestHeaders.exact]: exact,
              [requestHeaders.since]: since,
              [lineageHeader]: true,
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

/** The first response of a node that hears the leaders; failing that, the one with the most events. If all fail, the error of the last request. */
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
