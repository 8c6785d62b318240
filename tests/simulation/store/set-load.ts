/**
 * Workload and checker for a leaderless bucket of sets. A member whose addition met its quorum stays, no member appears
 * that no client added, and the members of one edit appear atomically.
 */
import type { Program } from './program.js';
import { Call } from './reads.js';
import { type Run, setBucket } from './run.js';

const keys = ['tags-1', 'tags-2', 'tags-3'];

export class SetLoad {
  readonly counts = { writes: 0, reads: 0 };
  /** Maps each member to all members of its write. */
  private readonly tried = new Map<string, readonly string[]>();
  private readonly added: { readonly call: Call; readonly key: string; readonly member: string }[] = [];

  constructor(private readonly run: Run) {}

  async step(program: Program): Promise<void> {
    const call = new Call(program.site, setBucket, program.name);
    const key = program.pick(keys);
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
    for (const key of keys) {
      const read = new Call(program.site, setBucket, program.name);
      const members = (await program.keys.members(setBucket, key)).members.map(String);
      this.counts.reads++;
      const stray = members.find((member) => !this.tried.has(member));
      read.judge('leaderless', () => stray && `no client added ${stray} to ${key}`);
      const lone = members.find((member) => this.tried.get(member)?.some((other) => !members.includes(other)));
      read.judge('leaderless', () => lone && `${key} has ${lone} without the other members of its edit`);
      for (const { call, member } of this.added.filter((one) => one.key === key))
        call.judge('leaderless', () =>
          members.includes(member) ? undefined : `${member} was added to ${key}, and is gone`,
        );
    }
  }
}
