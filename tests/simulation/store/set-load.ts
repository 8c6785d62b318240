/** A leaderless bucket of sets beside the others. A member whose addition met its quorum stays, and none comes that no client added. */
import type { Program } from './program.js';
import { Call } from './reads.js';
import { type Run, setBucket } from './run.js';

const keys = ['tags-1', 'tags-2', 'tags-3'];

export class SetLoad {
  readonly counts = { writes: 0, reads: 0 };
  private readonly tried = new Set<string>();
  private readonly added: { readonly call: Call; readonly key: string; readonly member: string }[] = [];

  constructor(private readonly run: Run) {}

  async step(program: Program): Promise<void> {
    const call = new Call(program.site, setBucket, program.name);
    const [key, member] = [program.pick(keys), `m${this.tried.size}`];
    this.tried.add(member);
    const { quorum } = await program.keys.add(setBucket, key, member);
    if (quorum === 'met') this.added.push({ call, key, member });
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
      for (const { call, member } of this.added.filter((one) => one.key === key))
        call.judge('leaderless', () =>
          members.includes(member) ? undefined : `${member} was added to ${key}, and is gone`,
        );
    }
  }
}
