/** What the parts of a failure detector share. */
import type { BusRuntime } from '../../../protocol/transport/index.js';
import type { GossipCounters } from './counters.js';
import type { GossipExchange } from './exchange.js';
import type { GossipSender } from './gossip-sender.js';
import type { GossipSettings } from './options.js';
import type { OwnMemberRecord } from './own-record.js';
import type { Prober } from './prober.js';
import type { Roster } from './roster.js';

export type GossipContext = BusRuntime & {
  readonly settings: GossipSettings;
  readonly ownRecord: OwnMemberRecord;
  readonly roster: Roster;
  readonly gossipSender: GossipSender;
  readonly prober: Prober;
  readonly exchange: GossipExchange;
  readonly counters: GossipCounters;
};
