/** Mutants of the guards against messages from before a rollback; see `mutants.ts`. */
import { NameClaim } from '../../../src/node/cluster/node-names/name-claim.js';
import { StartFence } from '../../../src/node/cluster/start-fence.js';
import { RaftPeers } from '../../../src/node/multiraft/event-loop/peers.js';
import { undoable } from '../../support/patching.js';

/** An envelope counts although it does not echo the receiver's start id. */
function envelopeOfAnyStart(): void {
  RaftPeers.prototype['isForThisStart'] = () => true;
}

/** A message of an unconfirmed start is handled at once. */
function messageOfAnyStart(): void {
  StartFence.prototype['hold'] = (_tag, message, handler) => handler(message);
}

/** A claim that outranks a running process ends it, even if it is no response to that process. */
function anyClaimSupersedes(): void {
  NameClaim.prototype['isResponse'] = () => true;
}

/** Each returns a function that undoes it. */
export const rollbackMutants = {
  'envelope-of-any-start': () => undoable([RaftPeers], envelopeOfAnyStart),
  'message-of-any-start': () => undoable([StartFence], messageOfAnyStart),
  'any-claim-supersedes': () => undoable([NameClaim], anyClaimSupersedes),
} as const;
