/** Counts the messages between the processes of a run: by lane, by kind of subject, and by envelope content. */

import type { Lane } from '../../../src/protocol/transport/index.js';
import { decodeEnvelope } from '../../../src/protocol/wire/index.js';
import type { MessageType, RaftMessage } from '../../../src/raft/index.js';
import type { Network, SimDelivery } from './network.js';

export type RaftDelivery = { readonly from: string; readonly to: string; readonly message: RaftMessage };

/** The kind of a message is the third token of its subject: `raft`, `snap`, `node`, `admin`, `map` or `inbox`. */
const kindOf = (subject: string): string =>
  subject.startsWith('_INBOX.') ? 'inbox' : (subject.split(/[.@]/)[2] ?? subject);

export class TrafficMonitor {
  readonly byLane: Record<Lane, number> = { raft: 0, snapshot: 0, client: 0 };
  readonly bySubject = new Map<string, number>();
  readonly byType = new Map<MessageType, number>();
  /** The numbers of all envelopes between nodes, and of empty ones. */
  envelopes = 0;
  keepalives = 0;
  /** Consensus messages in all envelopes. */
  raftMessages = 0;
  /** Predicates applied to every message. If one returns false, the message is dropped. */
  readonly rules = new Set<(delivery: SimDelivery) => boolean>();
  onRaft: (delivery: RaftDelivery) => void = () => {};

  constructor(network: Network) {
    network.intercept = (delivery) => this.observe(delivery);
  }

  private observe(delivery: SimDelivery): boolean {
    const { from, to, lane, message } = delivery;
    this.byLane[lane]++;
    const kind = kindOf(message.subject);
    this.bySubject.set(kind, (this.bySubject.get(kind) ?? 0) + 1);
    if (kind === 'raft') {
      const { items } = decodeEnvelope(Buffer.from(message.payload));
      this.envelopes++;
      if (items.length === 0) this.keepalives++;
      this.raftMessages += items.length;
      for (const item of items) {
        this.byType.set(item.message.type, (this.byType.get(item.message.type) ?? 0) + 1);
        this.onRaft({ from, to, message: item.message });
      }
    }
    let isDelivered = true;
    for (const rule of this.rules) isDelivered = rule(delivery) && isDelivered;
    return isDelivered;
  }

  /** Drops every message for which `shouldDrop` returns true, until the returned function is called. */
  dropMatching(shouldDrop: (delivery: SimDelivery) => boolean): () => void {
    const keepRule = (delivery: SimDelivery): boolean => !shouldDrop(delivery);
    this.rules.add(keepRule);
    return () => this.rules.delete(keepRule);
  }
}
