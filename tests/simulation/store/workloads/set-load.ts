/**
 * Workload and checker for a leaderless bucket of sets. A member whose addition met its quorum stays, and is seen by
 * every later read that meets its quorum, also while shards move. No member appears
 * that no client added, and the members of one edit appear atomically. Scans list the same keys as reads find, also
 * for a client that ignores splits, and every replica's clock has the dots of its objects.
 */
import { ringHash } from '../../../../src/protocol/ring/index.js';
import {
  findLiveBucket,
  leaderlessShards,
  type MapBucket,
  type MapShard,
} from '../../../../src/protocol/wire/index.js';
import { leaderlessReplicasOf, replicaNodesAmong } from '../../workloads/leaderless-buckets.js';
import { CheckedCall, collectListing } from '../checkers/reads.js';
import type { ClientProgram } from '../program.js';
import { type StoreRun, setBucket } from '../run.js';

/** With these, W + R may not exceed N, or a majority may lose its data. */
const breaksOverlap = ['replication', 'rollback', 'recovery'] as const;

export class SetLoad {
  readonly counts = { writes: 0, reads: 0 };
  /** Maps each member to all members of its write. */
  private readonly attemptedMembers = new Map<string, readonly string[]>();
  private readonly acknowledgedAdds: { readonly call: CheckedCall; readonly key: string; readonly member: string }[] =
    [];

  private readonly keys: readonly string[];

  constructor(private readonly run: StoreRun) {
    // Most halves should have a key.
    this.keys = Array.from({ length: run.has('split') ? 10 : 3 }, (_, index) => `tags-${index + 1}`);
  }

  async step(program: ClientProgram): Promise<void> {
    const call = new CheckedCall(program.site, setBucket, program.name);
    const key = program.pick(this.keys);
    const members = Array.from(
      { length: program.pick([1, 1, 3]) },
      (_, index) => `m${this.attemptedMembers.size + index}`,
    );
    for (const member of members) this.attemptedMembers.set(member, members);
    const { quorum } = await (members.length === 1
      ? program.keyClient.add(setBucket, key, members[0] as string)
      : program.keyClient.edit(setBucket, key, [{ op: 'add', members }]));
    if (quorum === 'met') for (const member of members) this.acknowledgedAdds.push({ call, key, member });
    this.counts.writes++;
    this.run.effects.recordClusterWide('leaderless');
    if (!breaksOverlap.some((feature) => this.run.has(feature))) await this.checkOverlap(program, key);
  }

  private async checkOverlap(program: ClientProgram, key: string): Promise<void> {
    const read = new CheckedCall(program.site, setBucket, program.name);
    const earlierAdds = this.acknowledgedAdds.filter((add) => add.key === key);
    const { members, quorum } = await program.keyClient.members(setBucket, key);
    this.counts.reads++;
    if (quorum !== 'met' || read.era === undefined) return;
    const listedMembers = new Set(members.map(String));
    for (const { call, member } of earlierAdds)
      call.check('leaderless', () =>
        listedMembers.has(member) ? undefined : `a quorum read of ${key} lacks ${member}`,
      );
  }

  async checkFinalState(program: ClientProgram): Promise<void> {
    const overallCall = new CheckedCall(program.site, setBucket, program.name);
    const nonEmptyKeys: string[] = [];
    for (const key of this.keys) {
      const read = new CheckedCall(program.site, setBucket, program.name);
      const members = (await program.keyClient.members(setBucket, key)).members.map(String);
      this.counts.reads++;
      if (members.length > 0) nonEmptyKeys.push(key);
      const unknownMember = members.find((member) => !this.attemptedMembers.has(member));
      read.check('leaderless', () => unknownMember && `no client added ${unknownMember} to ${key}`);
      const partialMember = members.find((member) =>
        this.attemptedMembers.get(member)?.some((other) => !members.includes(other)),
      );
      read.check(
        'leaderless',
        () => partialMember && `${key} has ${partialMember} without the other members of its edit`,
      );
      for (const { call, member } of this.acknowledgedAdds.filter((add) => add.key === key))
        call.check('leaderless', () =>
          members.includes(member) ? undefined : `${member} was added to ${key}, and is gone`,
        );
    }
    if (this.run.has('split')) await this.checkChildShards(program, overallCall, nonEmptyKeys.sort());
  }

  private async checkChildShards(
    { keyClient, site: { cluster } }: ClientProgram,
    call: CheckedCall,
    nonEmptyKeys: readonly string[],
  ): Promise<void> {
    const { map, members } = cluster;
    const listedKeys = [...(await collectListing(keyClient.scan(setBucket))).keys()];
    call.check('leaderless', () =>
      `${listedKeys}` === `${nonEmptyKeys}` ? undefined : `a scan lists ${listedKeys}, not ${nonEmptyKeys}`,
    );
    for (const key of nonEmptyKeys) {
      const position = ringHash(Buffer.from(key));
      const shard = leaderlessShards(map).find(({ arcEnd }) => position < arcEnd) as MapShard;
      const { id: bucketId } = findLiveBucket(map.buckets, setBucket) as MapBucket;
      for (const { id, host, process } of replicaNodesAmong(members, shard)) {
        const replica = leaderlessReplicasOf(host).get(shard.id);
        if (replica === undefined || process === undefined) continue;
        const objectKey = { bucketId, key: Buffer.from(key) };
        const hasDots = await new Promise<boolean>((resolve) =>
          process.run(() =>
            replica.readObject(objectKey, (object) => resolve(replica.state.hasDotsOf(objectKey, object))),
          ),
        );
        call.check('leaderless', () => (hasDots ? undefined : `the clock of ${id} lacks a dot of ${key}`));
      }
    }
  }
}
