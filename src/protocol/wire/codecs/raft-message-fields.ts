/** Maps each type of Raft message to and from the fields of protobuf's `RaftMessage` (src/protocol/proto/raft.proto). */
import type { ShardId } from '../../../base/index.js';
import type { HeartbeatRequest, RaftEntry, RaftMessage } from '../../../raft/index.js';
import { blankRaftMessage, blankRaftSnapshot, type RaftMessageFields, RaftMessageType } from '../../proto/index.js';

const reusedFields = blankRaftMessage();
const noEntries = reusedFields.entries;

/** Returns the same object each time, because a node encodes many messages and each is written at once. */
export function fieldsOfMessage(shardId: ShardId, message: RaftMessage): RaftMessageFields {
  const fields = reusedFields;
  fields.index = fields.logTerm = fields.commitIndex = fields.round = fields.hintIndex = fields.hintTerm = 0;
  fields.verdict = fields.preVote = fields.leadershipTransfer = false;
  fields.entries = noEntries;
  fields.snapshot = null;
  fields.type = RaftMessageType[message.type];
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
  const { from, to, term, index, logTerm, commitIndex, round, verdict, preVote, hintIndex, hintTerm } = fields;
  switch (fields.type) {
    case RaftMessageType.AppendRequest: {
      let entryIndex = index;
      // Indexes are not sent: the entries follow `prevIndex` without gaps.
      for (const entry of fields.entries) entry.index = ++entryIndex;
      const entries = fields.entries as readonly RaftEntry[];
      return { type: 'AppendRequest', from, to, term, prevIndex: index, prevTerm: logTerm, entries, commitIndex };
    }
    case RaftMessageType.AppendResponse:
      return { type: 'AppendResponse', from, to, term, index, rejected: verdict, hintIndex, hintTerm };
    case RaftMessageType.HeartbeatRequest:
      return heartbeatOf(fields);
    case RaftMessageType.HeartbeatResponse:
      return { type: 'HeartbeatResponse', from, to, term, round, asksAge: verdict };
    case RaftMessageType.VoteRequest: {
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
    case RaftMessageType.VoteResponse:
      return { type: 'VoteResponse', from, to, term, preVote, granted: verdict };
    case RaftMessageType.SnapshotRequest:
      return { type: 'SnapshotRequest', from, to, term, snapshot: fields.snapshot ?? blankRaftSnapshot() };
    case RaftMessageType.TimeoutNow:
      return { type: 'TimeoutNow', from, to, term };
    default:
      return undefined;
  }
}

function heartbeatOf(fields: RaftMessageFields): HeartbeatRequest {
  const { from, to, term, commitIndex, round, index: answeredRound, logTerm: confirmedRound } = fields;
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
