/**
 * Finds the live nodes by service discovery, so that a long poll can be addressed to one of them. NATS keeps giving a
 * dead node its share of a queue group's requests while its connection seems open, which lasts minutes after a power
 * loss.
 *
 * Requests are addressed to a node only after a request was lost, and only for `doubtMs` after that.
 */
import { type Clock, type Random, randomBetween } from '../../base/index.js';
import { type Bus, type BusMessage, gather } from '../../protocol/transport/index.js';
import { untilOthersResponded } from './discovery.js';

const subject = '$SRV.INFO.ringraft';
/** By default, nats-server drops a dead connection after six minutes. */
export const doubtMs = 400_000;
/** The interval at which the list is refreshed, because nodes may come back. */
const askAgainMs = 5000;
/** A list younger than this is reused, so requests that fail together share one discovery. */
const freshMs = 500;
const responseTimeoutMs = 250;
/** How long to wait for the other nodes after the first response. */
const othersMs = 20;

export type LiveNodesParts = {
  readonly bus: Bus;
  readonly clock: Clock;
  readonly random: Random;
  /** Resolves with the subject prefix of the NATS API. It filters out the nodes of other clusters. */
  readonly prefix: () => Promise<string>;
};

export class LiveNodes {
  private nodes: readonly string[] = [];
  private doubtUntilMs = Number.NEGATIVE_INFINITY;
  private askedMs = Number.NEGATIVE_INFINITY;
  private asking: Promise<void> | undefined;
  private isRefused = false;

  constructor(private readonly parts: LiveNodesParts) {}

  /** A random node that responded recently. undefined: any node will do, or none can be addressed. */
  one(): string | undefined {
    const { clock, random } = this.parts;
    const nowMs = clock.nowMs();
    if (this.isRefused || nowMs >= this.doubtUntilMs) return undefined;
    if (nowMs - this.askedMs > askAgainMs) void this.ask();
    return this.nodes.length === 0 ? undefined : this.nodes[randomBetween(random, 0, this.nodes.length - 1)];
  }

  /**
   * Whether a request may be addressed to a node that another node has named. This client may have no route to it, which
   * shows only when a request is lost. From then on, the discovery decides.
   */
  mayFollowReferral(node: string): boolean {
    const isReached = this.nodes.length === 0 || this.nodes.includes(node);
    return isReached && !this.isRefused && this.parts.clock.nowMs() >= this.doubtUntilMs;
  }

  /** The nodes that respond now, starting at a random one. Empty if NATS does not let this user address a node. */
  async all(): Promise<readonly string[]> {
    const { clock, random } = this.parts;
    if (this.isRefused) return [];
    if (this.asking !== undefined || clock.nowMs() - this.askedMs > freshMs) await (this.asking ?? this.ask());
    const first = randomBetween(random, 0, Math.max(0, this.nodes.length - 1));
    return [...this.nodes.slice(first), ...this.nodes.slice(0, first)];
  }

  /** Records that a request was lost. Resolves when the discovery of live nodes has finished or timed out. */
  doubt(): Promise<void> {
    this.doubtUntilMs = this.parts.clock.nowMs() + doubtMs;
    return this.ask();
  }

  /** Records that NATS does not let this user address a node. */
  refuse(): void {
    this.isRefused = true;
  }

  /** Resets all state, for example after a reconnect. */
  forget(): void {
    this.isRefused = false;
    this.doubtUntilMs = Number.NEGATIVE_INFINITY;
    this.nodes = [];
  }

  private ask(): Promise<void> {
    this.askedMs = this.parts.clock.nowMs();
    this.asking ??= this.askNow().finally(() => {
      this.asking = undefined;
    });
    return this.asking;
  }

  private async askNow(): Promise<void> {
    const { bus, clock, prefix } = this.parts;
    const wanted = `${await prefix()}.watch-at.>`;
    const responses = await gather(bus, clock, {
      subject,
      timeoutMs: responseTimeoutMs,
      ignoresDenial: true,
      parse: (message) => (message.noResponders ? null : nodeIn(message, wanted)),
      waitMsAfter: untilOthersResponded(othersMs),
    });
    this.nodes = responses.filter((node) => node !== null);
  }
}

type Information = {
  readonly metadata?: { readonly node?: unknown };
  readonly endpoints?: readonly { readonly subject?: unknown }[];
};

/** Returns undefined for a node of another cluster, and for an older node that cannot be addressed. */
function nodeIn({ payload }: BusMessage, wanted: string): string | undefined {
  try {
    const { metadata, endpoints = [] } = JSON.parse(payload.toString()) as Information;
    const node = metadata?.node;
    return typeof node === 'string' && endpoints.some(({ subject }) => subject === wanted) ? node : undefined;
  } catch {
    return undefined;
  }
}
