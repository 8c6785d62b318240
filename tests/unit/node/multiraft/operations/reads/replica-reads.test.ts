/** Goal: a quorum read learns of the unapplied entries that touch its key. Method: a group that is only its log. */
import test from '#ava';
import type { RaftGroup } from '../../../../../../src/node/multiraft/groups/group.js';
import {
  LocalReplicaReads,
  type LocalReplicaReadsDeps,
} from '../../../../../../src/node/multiraft/operations/reads/replica-reads.js';
import { CommandKind, encodeKeyPage } from '../../../../../../src/protocol/wire/index.js';
import { entryAt } from '../../../../../support/storage/store-fixture.js';

test('a quorum read learns of every key of an unapplied page', (t) => {
  const reads = new LocalReplicaReads({} as LocalReplicaReadsDeps);
  const records = ['a', 'b'].map((key) => ({ key: Buffer.from(key), value: Buffer.alloc(1), revision: 5 }));
  for (const kind of [CommandKind.PutPage, CommandKind.RestorePage]) {
    const value = encodeKeyPage(records, kind === CommandKind.RestorePage).toString('latin1');
    const group = {
      raft: { unappliedEntries: [entryAt(7, { commands: [{ kind, key: 'a', value }] })] },
    } as unknown as RaftGroup;
    t.deepEqual(
      ['a', 'b', 'c'].map((key) => reads.newestIndexTouching(group, `1 ${key}`)),
      [7, 7, 0],
    );
  }
});
