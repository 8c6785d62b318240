/**
 * Which nodes are there, for requests that are to go to one of these. NATS goes on giving a silent node its share of what any node may answer,
 * for as long as its connection seems to stand: minutes, where a machine has lost its power.
 *
 * Nobody is named before a request was lost, nor once all has been well for long.
 */
import { type Clock, emptyBytes, type Random, randomBetween } from '../../base/index.js';
import type { Bus, BusMessage } from '../../protocol/transport/index.js';

const subject = '$SRV.INFO.ringraft';
/** nats-server gives up a connection after six minutes, unless its settings say otherwise. */
export const doubtMs = 400_000;
/** Others come back meanwhile. */
const askAgainMs = 5000;
/** Requests that a node gives up together share one search. */
const freshMs = 500;
const patienceMs = 250;
/** After the first answer: the others have had as long. */
const othersMs = 20;

export type LiveNodesParts = {
  readonly bus: Bus;
  readonly clock: Clock;
  readonly random: Random;
  /** First token or tokens of the public subjects: other clusters may answer as well. */
  readonly prefix: () => Promise<string>;
};

export class LiveNodes {
  private nodes: readonly string[] = [];
  private doubtUntilMs = Number.NEGATIVE_INFINITY;
  private askedMs = Number.NEGATIVE_INFINITY;
  private asking: Promise<void> | undefined;
  private isRefused = false;

  constructor(private readonly parts: LiveNodesParts) {}

  /** One that has answered lately; undefined: any node will do, as far as is known, or none can be named. */
  one(): string | undefined {
    const { clock, random } = this.parts;
    const nowMs = clock.nowMs();
    if (this.isRefused || nowMs >= this.doubtUntilMs) return undefined;
    if (nowMs - this.askedMs > askAgainMs) void this.ask();
    return this.nodes.length === 0 ? undefined : this.nodes[randomBetween(random, 0, this.nodes.length - 1)];
  }

  /** Those that answer now, in random order. None where NATS does not let this user name a node. */
  async all(): Promise<readonly string[]> {
    const { clock, random } = this.parts;
    if (this.isRefused) return [];
    if (this.asking !== undefined || clock.nowMs() - this.askedMs > freshMs) await (this.asking ?? this.ask());
    const first = randomBetween(random, 0, Math.max(0, this.nodes.length - 1));
    return [...this.nodes.slice(first), ...this.nodes.slice(0, first)];
  }

  /** A request was lost. Resolves when it is known who is there, or nobody says so. */
  doubt(): Promise<void> {
    this.doubtUntilMs = this.parts.clock.nowMs() + doubtMs;
    return this.ask();
  }

  /** NATS does not let this user name a node. */
  refuse(): void {
    this.isRefused = true;
  }

  /** The connection is another one. */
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
    const found: string[] = [];
    await new Promise<void>((resolve) => {
      const end = (): void => {
        timer.cancel();
        subscription.unsubscribe();
        resolve();
      };
      let timer = clock.after(patienceMs, end);
      const inbox = bus.newInbox();
      const subscription = bus.subscribe('client', inbox, (message) => {
        if (message.noResponders) {
          end();
          return;
        }
        const node = nodeIn(message, wanted);
        if (node === undefined) return;
        if (found.push(node) > 1) return;
        timer.cancel();
        timer = clock.after(othersMs, end);
      });
      bus.publish('client', subject, emptyBytes, { replyTo: inbox });
    });
    this.nodes = found;
  }
}

type Information = {
  readonly metadata?: { readonly node?: unknown };
  readonly endpoints?: readonly { readonly subject?: unknown }[];
};

/** undefined: it is of another cluster, or an older one that cannot be named. */
function nodeIn({ payload }: BusMessage, wanted: string): string | undefined {
  try {
    const { metadata, endpoints = [] } = JSON.parse(payload.toString()) as Information;
    const node = metadata?.node;
    return typeof node === 'string' && endpoints.some(({ subject }) => subject === wanted) ? node : undefined;
  } catch {
    return undefined;
  }
}
