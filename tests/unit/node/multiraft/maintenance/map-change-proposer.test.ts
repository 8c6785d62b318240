/** Goal: a change of the map reaches a shard's log promptly, also behind an entry in flight. Method: one fake group. */
import test from '#ava';
import { bucketId, emptyBytes, newestFeatureLevel } from '../../../../../src/base/index.js';
import { MapChangeProposer } from '../../../../../src/node/multiraft/maintenance/map-change-proposer.js';
import { CommandKind, internalCommand } from '../../../../../src/protocol/wire/index.js';

class AlwaysNews extends MapChangeProposer {
  protected get mayHaveChanges(): boolean {
    return true;
  }

  protected commandsFor() {
    return [internalCommand(CommandKind.DropBucket, bucketId(1), emptyBytes, {})];
  }
}

test('the entry for a newer map is proposed at the first check after the entry in flight is applied', (t) => {
  let lastIndex = 0;
  const raft = { isLeader: true, currentTerm: 1, appliedIndex: 0 };
  const group = { shardId: 1, raft, spanOpener: { propose: () => ({ term: 1, index: ++lastIndex }) } };
  const localMap = { current: { epoch: 1 }, featureLevel: newestFeatureLevel };
  const groups = Object.assign([group], { markForTurn: () => {} });
  const proposer = new AlwaysNews({ clock: { wallMs: () => 0 }, localMap, groups } as never);
  proposer.onTick(0);
  localMap.current = { epoch: 2 };
  proposer.onMap();
  proposer.onTick(10);
  t.is(lastIndex, 1);
  raft.appliedIndex = 1;
  proposer.onTick(20);
  t.is(lastIndex, 2);
});
