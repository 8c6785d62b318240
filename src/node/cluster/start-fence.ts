/**
 * Keeps the messages of dead processes from a node (docs/internals/recovery.md, "Messages from before a rollback"). A
 * stalled NATS route may deliver them after all disks were rolled back, and their terms, epochs and incarnation numbers
 * would then pass for the newest.
 *
 * Each start of a node has a random *start id*. A peer's id is *confirmed* once one of its Raft envelopes has echoed this
 * node's id (`RaftPeers`), which proves that the peer has run since this node started. Every other message names its
 * sender's start in its reply subject, which costs less than a header.
 *
 * Invariants:
 * 1. A message of an unconfirmed start reaches no fenced handler.
 * 2. Such a message is held for a while, because a live peer's first messages may overtake its confirmation.
 * 3. A message that names no start passes. It is from a client or a joining node, or it only asks for the map.
 */
import { type Clock, type NodeId, type Random, randomBetween } from '../../base/index.js';
import type { BusMessage } from '../../protocol/transport/index.js';
import type { StartIds } from '../multiraft/index.js';

/** V8 stores such a number without an allocation. */
const maxStartId = 2 ** 30 - 1;
const tagPrefix = '_kvS';
const tagPattern = /^_kvS[0-9a-f]{8}$/;
const tagOf = (startId: number): string => tagPrefix + startId.toString(16).padStart(8, '0');
const tagLength = tagOf(0).length;
/** Ends the reply subject of a message that expects no response. Other reply subjects may end with a node's name, which has no capitals. */
const noReplySuffix = '.None';

const maxHoldMs = 5000;
const maxHeldBytes = 8 * 1024 * 1024;
/** What a held message counts beside its payload. */
const heldOverheadBytes = 1024;

type MessageHandler = (message: BusMessage) => void;
type HeldMessage = {
  readonly tag: string;
  readonly message: BusMessage;
  readonly handler: MessageHandler;
  readonly atMs: number;
};

const bytesOf = ({ message }: HeldMessage): number => message.payload.length + heldOverheadBytes;

export class StartFence implements StartIds {
  readonly own: number;
  /** The reply subject for messages that have none. */
  readonly noReplySubject: string;
  private readonly ownTag: string;
  private readonly tagsByNode = new Map<NodeId, string>();
  private readonly confirmedTags = new Set<string>();
  /** Oldest first. */
  private readonly heldMessages = new Set<HeldMessage>();
  private heldBytes = 0;

  constructor(
    private readonly deps: { readonly bus: { newInbox(): string }; readonly clock: Clock; readonly random: Random },
  ) {
    this.own = randomBetween(deps.random, 1, maxStartId);
    this.ownTag = tagOf(this.own);
    this.confirmedTags.add(this.ownTag);
    this.noReplySubject = this.newInbox() + noReplySuffix;
  }

  newInbox(): string {
    return this.deps.bus.newInbox() + this.ownTag;
  }

  confirm(node: NodeId, startId: number): void {
    const tag = tagOf(startId);
    this.confirmedTags.delete(this.tagsByNode.get(node) ?? '');
    this.confirmedTags.add(tag);
    this.tagsByNode.set(node, tag);
    const oldestMs = this.deps.clock.nowMs() - maxHoldMs;
    for (const held of this.heldMessages) {
      if (held.tag === tag || held.atMs < oldestMs) this.forget(held);
      if (held.tag === tag && held.atMs >= oldestMs) held.handler(held.message);
    }
  }

  /** Passes the message to `handler` at once, to `lateHandler` later, or to neither. Without `lateHandler` it is never held. Hot path. */
  receive(received: BusMessage, handler: MessageHandler, lateHandler: MessageHandler | undefined): void {
    const { replyTo = '' } = received;
    const tagStart = replyTo.lastIndexOf(tagPrefix);
    const tag = tagStart < 0 ? '' : replyTo.slice(tagStart, tagStart + tagLength);
    const isConfirmed = this.confirmedTags.has(tag);
    if (!isConfirmed && !tagPattern.test(tag)) {
      handler(received);
      return;
    }
    const message = replyTo.endsWith(noReplySuffix) ? { ...received, replyTo: undefined } : received;
    if (isConfirmed || lateHandler === undefined) handler(message);
    else this.hold(tag, message, lateHandler);
  }

  private hold(tag: string, message: BusMessage, handler: MessageHandler): void {
    // A slice would keep the whole buffer of the connection alive.
    const copy = { ...message, payload: Buffer.from(message.payload) };
    const held = { tag, message: copy, handler, atMs: this.deps.clock.nowMs() };
    this.heldMessages.add(held);
    this.heldBytes += bytesOf(held);
    for (const oldest of this.heldMessages) {
      if (this.heldBytes <= maxHeldBytes && oldest.atMs >= held.atMs - maxHoldMs) return;
      this.forget(oldest);
    }
  }

  private forget(held: HeldMessage): void {
    this.heldMessages.delete(held);
    this.heldBytes -= bytesOf(held);
  }
}
