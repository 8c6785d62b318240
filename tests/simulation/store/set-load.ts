/**
 * Workload and checker for a leaderless bucket of sets. A member whose addition met its quorum stays, no member appears
 * that no client added, and the members of one edit appear atomically. Scans list the same keys as reads find, also
 * for a client that ignores splits, and every replica's clock has the dots of its objects.
 */
import { ringHash } from '../../../src/protocol/ring/index.js';
import { leaderlessShards, liveBucket, type MapBucket, type MapShard } from '../../../src/protocol/wire/index.js';
import { foundingScan } from '../founding-scan.js';
import { copiesOf, replicasAmong } from '../leaderless-buckets.js';
import type { Program } from './program.js';
import { Call, listed } from './reads.js';
import { type Run, setBucket } from './run.js';

export class SetLoad {
  readonly counts = { writes: 0, reads: 0 };
  /** Maps each member to all members of its write. */
  private readonly tried = new Map<string, readonly string[]>();
  private readonly added: { readonly call: Call; readonly key: string; readonly member: string }[] = [];

  private readonly keys: readonly string[];

  constructor(private readonly run: Run) {
    // Most halves should have a key.
    this.keys = Array.from({ length: run.has('split') ? 10 : 3 }, (_, at) => `tags-${at + 1}`);
  }

  async step(program: Program): Promise<void> {
    const call = new Call(program.site, setBucket, program.name);
    const key = program.pick(this.keys);
    const members = Array.from({ length: program.pick([1, 1, 3]) }, (_, at) => `m${this.tried.size + at}`);
    for (const member of members) this.tried.set(member, members);
    const { quorum } = await (members.length === 1
      ? program.keys.add(setBucket, key, members[0] as string)
      : program.keys.edit(setBucket, key, [{ op: 'add', members }]));
    if (quorum === 'met') for (const member of members) this.added.push({ call, key, member });
    this.counts.writes++;
    this.run.effects.noteForAll('leaderless');
  }

  async judgeAtRest(program: Program): Promise<void> {
    const whole = new Call(program.site, setBucket, program.name);
    const found: string[] = [];
    for (const key of this.keys) {
      const read = new Call(program.site, setBucket, program.name);
      const members = (await program.keys.members(setBucket, key)).members.map(String);
      this.counts.reads++;
      if (members.length > 0) found.push(key);
      const stray = members.find((member) => !this.tried.has(member));
      read.judge('leaderless', () => stray && `no client added ${stray} to ${key}`);
      const lone = members.find((member) => this.tried.get(member)?.some((other) => !members.includes(other)));
      read.judge('leaderless', () => lone && `${key} has ${lone} without the other members of its edit`);
      for (const { call, member } of this.added.filter((one) => one.key === key))
        call.judge('leaderless', () =>
          members.includes(member) ? undefined : `${member} was added to ${key}, and is gone`,
        );
    }
    if (this.run.has('split')) await this.judgeHalves(program, whole, found.sort());
  }

  private async judgeHalves({ keys, site: { cluster } }: Program, call: Call, found: readonly string[]): Promise<void> {
    const { map, members } = cluster;
    const scans = {
      'a scan': [...(await listed(keys.scan(setBucket))).keys()],
      'a scan that ignores splits': await foundingScan(map, members, setBucket),
    };
    for (const [what, shown] of Object.entries(scans))
      call.judge('leaderless', () => (`${shown}` === `${found}` ? undefined : `${what} lists ${shown}, not ${found}`));
    for (const key of found) {
      const position = ringHash(Buffer.from(key));
      const shard = leaderlessShards(map).find(({ arcEnd }) => position < arcEnd) as MapShard;
      const { id: bucketId } = liveBucket(map.buckets, setBucket) as MapBucket;
      for (const { id, host, life } of replicasAmong(members, shard)) {
        const held = copiesOf(host).get(shard.id);
        if (held === undefined || life === undefined) continue;
        const stored = { bucketId, key: Buffer.from(key) };
        const hasDots = await new Promise<boolean>((resolve) =>
          life.run(() => held.look(stored, (object) => resolve(held.copy.hasEventsOf(stored, object)))),
        );
        call.judge('leaderless', () => (hasDots ? undefined : `the clock of ${id} lacks a dot of ${key}`));
      }
    }
  }
}
