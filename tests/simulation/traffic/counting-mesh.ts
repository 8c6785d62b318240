/**
 * A full mesh of nats-servers, one for each node, that counts what each node and each server handles. It has no faults
 * but cut links, which it never notices. Every server knows a subscription at once, so that hundreds of nodes stay cheap.
 *
 * A node handles what it publishes and what it is delivered. A server handles what it reads and writes: a message from its
 * client, one copy for each route with a subscriber, and one for each of its own subscribers.
 */
import { emptyBytes } from '../../../src/base/index.js';
import type { BusSubscription, Lane, PublishOptions } from '../../../src/protocol/transport/index.js';
import { decodeEnvelope } from '../../../src/protocol/wire/index.js';
import { Network, type SimEndpoint, type SimListener, type SimMessage } from '../world/network.js';

export type Count = { messages: number; bytes: number };
/** The counts of one node or server, by kind of message. */
export type CountsByKind = Map<string, Count>;
export type MeshCounts = { readonly nodes: Map<string, CountsByKind>; readonly servers: Map<string, CountsByKind> };

type SubjectTree = { readonly children: Map<string, SubjectTree>; readonly listeners: Set<SimListener> };

const envelopeSubjectPrefix = '_kv.sim.raft.';
const delayMs = 0.25;
/** The operation, the sizes and the line ends of the NATS protocol. */
const framingBytes = 16;

const newTree = (): SubjectTree => ({ children: new Map(), listeners: new Set() });
const newCounts = (): MeshCounts => ({ nodes: new Map(), servers: new Map() });

/** The process `app@n1` is a client of the server of `n1`. */
const serverOf = (process: string): string => process.slice(process.indexOf('@') + 1);

function collectListeners(tree: SubjectTree | undefined, tokens: string[], depth: number, found: SimListener[]): void {
  if (tree === undefined) return;
  const token = tokens[depth];
  for (const listener of (token === undefined ? tree : tree.children.get('>'))?.listeners ?? []) found.push(listener);
  if (token === undefined) return;
  collectListeners(tree.children.get(token), tokens, depth + 1, found);
  collectListeners(tree.children.get('*'), tokens, depth + 1, found);
}

function envelopeKindOf(payload: Buffer): string {
  const { items } = decodeEnvelope(payload);
  if (items.length === 0) return 'keepalive';
  return items.every(({ message }) => message.type.startsWith('Heartbeat')) ? 'heartbeat' : 'raft';
}

function add(counts: Map<string, CountsByKind>, name: string, kind: string, bytes: number): void {
  const byKind = counts.get(name) ?? new Map<string, Count>();
  const count = byKind.get(kind) ?? { messages: 0, bytes: 0 };
  if (count.messages === 0) counts.set(name, byKind.set(kind, count));
  count.messages++;
  count.bytes += bytes;
}

export class CountingMesh extends Network {
  override maxPayloadBytes = 1024 * 1024;
  private readonly subjects = newTree();
  private readonly subscribed = new Map<SimListener, SubjectTree>();
  /** A response counts under the kind of its request. */
  private readonly kindByReplySubject = new Map<string, string>();
  private meshCounts: MeshCounts | undefined;
  private readonly subscribersBySubject = new Map<string, readonly SimListener[]>();
  /** What is published at one instant arrives in one event. */
  private lastDeliveries = { sentMs: -1, actions: [] as (() => void)[] };

  /** Counts the messages that are published while `task` runs. */
  async count(task: () => Promise<unknown>): Promise<MeshCounts> {
    const counts = newCounts();
    this.meshCounts = counts;
    await task();
    this.meshCounts = undefined;
    return counts;
  }

  override subscribe(listener: SimListener): BusSubscription {
    let tree = this.subjects;
    for (const token of listener.pattern) {
      if (!tree.children.has(token)) tree.children.set(token, newTree());
      tree = tree.children.get(token) as SubjectTree;
    }
    tree.listeners.add(listener);
    this.subscribed.set(listener, tree);
    this.subscribersBySubject.clear();
    return { unsubscribe: () => this.unsubscribe(listener), drain: async () => this.unsubscribe(listener) };
  }

  private unsubscribe(listener: SimListener): void {
    this.subscribed.get(listener)?.listeners.delete(listener);
    this.subscribed.delete(listener);
    this.subscribersBySubject.clear();
  }

  override disconnect(endpoint: SimEndpoint): void {
    for (const listener of this.subscribed.keys()) if (listener.owner === endpoint) this.unsubscribe(listener);
  }

  override subscribersOf(subject: string): readonly SimListener[] {
    const cached = this.subscribersBySubject.get(subject);
    if (cached !== undefined) return cached;
    const found: SimListener[] = [];
    collectListeners(this.subjects, subject.split('.'), 0, found);
    this.subscribersBySubject.set(subject, found);
    return found;
  }

  override publish(from: SimEndpoint, _lane: Lane, subject: string, payload: Buffer, options: PublishOptions): void {
    const { replyTo, headers } = options;
    const message = { subject, payload, replyTo, headers, noResponders: false };
    const recipients = this.recipientsOf(from, subject);
    // Nothing responds to an envelope, and most messages are envelopes.
    const isEnvelope = subject.startsWith(envelopeSubjectPrefix);
    const kind = isEnvelope ? ((this.meshCounts && envelopeKindOf(payload)) ?? '') : this.kindOf(subject);
    if (replyTo !== undefined && !isEnvelope) this.kindByReplySubject.set(replyTo, kind);
    this.transmit(from, message, kind, recipients);
    if (recipients.length > 0 || replyTo === undefined) return;
    const status = { subject: replyTo, payload: emptyBytes, replyTo: undefined, headers: undefined };
    const inboxes = this.subscribersOf(replyTo).filter(({ owner }) => owner === from);
    this.transmit(undefined, { ...status, noResponders: true }, kind, inboxes);
  }

  private recipientsOf(from: SimEndpoint, subject: string): readonly SimListener[] {
    const listeners = this.subscribersOf(subject);
    if (listeners.every(({ queue }) => queue === undefined)) return listeners;
    const recipients = listeners.filter(({ queue }) => queue === undefined);
    for (const queue of new Set(listeners.flatMap((listener) => listener.queue ?? []))) {
      const members = listeners.filter((listener) => listener.queue === queue);
      recipients.push(this.chooseMember(serverOf(from.name), members));
    }
    return recipients;
  }

  /** An internal subject counts under its third token, and a public one under its first. */
  private kindOf(subject: string): string {
    if (subject.startsWith('_INBOX.')) return this.kindByReplySubject.get(subject) ?? 'inbox';
    const [root = '', , kind = ''] = subject.split(/[.@]/, 3);
    return root === '_kv' ? kind : root;
  }

  /** A message without a sender comes from the recipient's server. */
  private transmit(from: SimEndpoint | undefined, message: SimMessage, kind: string, to: readonly SimListener[]): void {
    const origin = from && serverOf(from.name);
    const reached = to.filter(({ owner }) => origin === undefined || !this.isLinkCut(origin, serverOf(owner.name)));
    if (this.meshCounts !== undefined) record(this.meshCounts, from?.name, reached, kind, bytesOf(message));
    for (const listener of reached) {
      const copy = { ...message, payload: Buffer.from(message.payload) };
      this.deliverLater(() => this.subscribed.has(listener) && listener.handler(copy));
    }
  }

  private deliverLater(action: () => void): void {
    const { world } = this;
    if (this.lastDeliveries.sentMs !== world.nowMs) {
      const actions: (() => void)[] = [];
      this.lastDeliveries = { sentMs: world.nowMs, actions };
      world.schedule(delayMs, () => {
        for (const deliver of actions) deliver();
      });
    }
    this.lastDeliveries.actions.push(action);
  }
}

function bytesOf({ subject, replyTo = '', payload, headers }: SimMessage): number {
  const headerBytes = headers === undefined ? 0 : JSON.stringify(headers).length;
  return framingBytes + subject.length + replyTo.length + headerBytes + payload.length;
}

function record(counts: MeshCounts, from: string | undefined, to: readonly SimListener[], kind: string, bytes: number) {
  const recipients = to.map(({ owner }) => owner.name);
  for (const process of from === undefined ? recipients : [from, ...recipients]) {
    if (process === serverOf(process)) add(counts.nodes, process, kind, bytes);
    add(counts.servers, serverOf(process), kind, bytes);
  }
  if (from === undefined) return;
  const servers = recipients.map(serverOf);
  for (const server of servers.length > 1 ? new Set(servers) : servers) {
    if (server !== serverOf(from)) for (const end of [server, serverOf(from)]) add(counts.servers, end, kind, bytes);
  }
}
