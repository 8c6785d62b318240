/** Maps each type of Raft message to and from the fields of protobuf's `RaftMessage` (src/protocol/proto/raft.proto). */
import type { ReplicaId, ShardId } from '../../../base/index.js';
import type { HeartbeatRequest, RaftEntry, RaftMessage, SnapshotMetadata } from '../../../raft/index.js';
import { blankRaftMessage, blankRaftSnapshot, type RaftMessageFields } from '../../proto/index.js';

/** The numbers are on the wire: never change them. */
const typeNumbers = {
  AppendRequest: 1,
  AppendResponse: 2,
  HeartbeatRequest: 3,
  HeartbeatResponse: 4,
  VoteRequest: 5,
  VoteResponse: 6,
  SnapshotRequest: 7,
  TimeoutNow: 8,
} as const satisfies Record<RaftMessage['type'], number>;

type AddressedFields = RaftMessageFields & { readonly from: ReplicaId; readonly to: ReplicaId };

const reusedFields = blankRaftMessage();
const noEntries = reusedFields.entries;

/** Returns the same object each time, because a node encodes many messages and each is written at once. */
export function fieldsOfMessage(shardId: ShardId, message: RaftMessage): RaftMessageFields {
  const fields = reusedFields;
  fields.index = fields.logTerm = fields.commitIndex = fields.round = fields.hintIndex = fields.hintTerm = 0;
  fields.verdict = fields.preVote = fields.leadershipTransfer = false;
  fields.entries = noEntries;
  fields.snapshot = null;
  fields.type = typeNumbers[message.type];
  fields.shard = shardId;
  fields.from = message.from;
  fields.to = message.to;
  fields.term = message.term;
  switch (message.type) {
    case 'AppendRequest':
      fields.index = message.prevIndex;
      fields.logTerm = message.prevTerm;
      fields.commitIndex = message.commitIndex;
      fields.entries = message.entries;
      break;
    case 'AppendResponse':
      fields.index = message.index;
      fields.verdict = message.rejected;
      fields.hintIndex = message.hintIndex;
      fields.hintTerm = message.hintTerm;
      break;
    case 'HeartbeatRequest':
      fields.commitIndex = message.commitIndex;
      fields.round = message.round;
      fields.index = message.answeredRound ?? 0;
      fields.logTerm = message.confirmedRound ?? 0;
      fields.hintIndex = message.leaderCommitIndex ?? 0;
      fields.verdict = message.quiesce === true;
      break;
    case 'HeartbeatResponse':
      fields.round = message.round;
      fields.verdict = message.asksAge;
      break;
    case 'VoteRequest':
      fields.index = message.lastIndex;
      fields.logTerm = message.lastTerm;
      fields.preVote = message.preVote;
      fields.leadershipTransfer = message.leadershipTransfer;
      break;
    case 'VoteResponse':
      fields.preVote = message.preVote;
      fields.verdict = message.granted;
      break;
    case 'SnapshotRequest':
      fields.snapshot = message.snapshot;
      break;
    case 'TimeoutNow':
      break;
  }
  return fields;
}

/** Returns undefined for a message type that a newer version added. */
export function messageOfFields(fields: RaftMessageFields): RaftMessage | undefined {
  const { from, to } = fields as AddressedFields;
  const { term, index, logTerm, commitIndex, round, verdict, preVote, hintIndex, hintTerm } = fields;
  switch (fields.type) {
    case typeNumbers.AppendRequest: {
      let entryIndex = index;
      // Indexes are not sent: the entries follow `prevIndex` without gaps.
      for (const entry of fields.entries) entry.index = ++entryIndex;
      const entries = fields.entries as readonly RaftEntry[];
      return { type: 'AppendRequest', from, to, term, prevIndex: index, prevTerm: logTerm, entries, commitIndex };
    }
    case typeNumbers.AppendResponse:
      return { type: 'AppendResponse', from, to, term, index, rejected: verdict, hintIndex, hintTerm };
    case typeNumbers.HeartbeatRequest:
      return heartbeatOf(fields);
    case typeNumbers.HeartbeatResponse:
      return { type: 'HeartbeatResponse', from, to, term, round, asksAge: verdict };
    case typeNumbers.VoteRequest: {
      const { leadershipTransfer } = fields;
      return {
        type: 'VoteRequest',
        from,
        to,
        term,
        preVote,
        lastIndex: index,
        lastTerm: logTerm,
        leadershipTransfer,
      };
    }
    case typeNumbers.VoteResponse:
      return { type: 'VoteResponse', from, to, term, preVote, granted: verdict };
    case typeNumbers.SnapshotRequest:
      return {
        type: 'SnapshotRequest',
        from,
        to,
        term,
        snapshot: (fields.snapshot ?? blankRaftSnapshot()) as SnapshotMetadata,
      };
    case typeNumbers.TimeoutNow:
      return { type: 'TimeoutNow', from, to, term };
    default:
      return undefined;
  }
}

function heartbeatOf(fields: RaftMessageFields): HeartbeatRequest {
  const { from, to } = fields as AddressedFields;
  const { term, commitIndex, round, index: answeredRound, logTerm: confirmedRound } = fields;
  const message = {
    type: 'HeartbeatRequest',
    from,
    to,
    term,
    commitIndex,
    round,
    answeredRound,
    confirmedRound,
    leaderCommitIndex: fields.hintIndex,
  } as const;
  return fields.verdict ? { ...message, quiesce: true } : message;
}
