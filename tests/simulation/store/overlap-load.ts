/**
 * A client that makes several puts of one key without waiting, and gives some up almost at once. `write-load.ts` checks
 * each put alone. This file checks that none takes effect after a later one.
 */
import { supports } from '../../../src/base/index.js';
import { expected, type Program } from './program.js';
import { Call } from './reads.js';
import type { Run } from './run.js';
import { describe } from './truth.js';
import type { WriteLoad } from './write-load.js';

/** Other workloads write these keys too. */
const keys = ['hot-1', 'kept-1'];

export class OverlapLoad {
  /** In the order of the calls. */
  private readonly puts: { readonly call: Call; readonly key: string; readonly value: string }[] = [];

  constructor(
    private readonly run: Run,
    private readonly program: Program,
    private readonly writes: WriteLoad,
  ) {}

  async step(bucket: string): Promise<void> {
    const { run, program } = this;
    const key = program.pick(keys);
    const put = (): Promise<void> => {
      const isUnique = run.has('unique') && program.between(0, 5) === 0;
      const value = run.newValue(isUnique ? { email: `overlap-${run.issuedMs.size}` } : {});
      const options = program.pick([{}, {}, { timeoutMs: program.pick([1, 20, 200]) }]);
      const call = new Call(program.site, bucket, program.name);
      this.puts.push({ call, key, value });
      return this.writes.put(program, call, key, value, options).catch(expected);
    };
    await Promise.all(Array.from({ length: this.program.between(2, 5) }, put));
  }

  judgeAtRest(): void {
    if (!supports(this.run.firstLevel, 'callOrder')) return;
    const positions = new Map<string | undefined, number>(this.puts.map(({ value }, at) => [value, at]));
    for (const [position, { call, key, value }] of this.puts.entries()) {
      call.judge('call-order', ({ truth }) => {
        const versions = truth.versionsOf(key).filter(({ isRestored }) => !isRestored);
        const own = versions.find((version) => version.value === value);
        const later = versions.find((version) => (positions.get(version.value) ?? 0) > position);
        if (own === undefined || later === undefined || own.revision < later.revision) return undefined;
        return `${key}: ${describe(own)} was called before ${describe(later)}`;
      });
    }
  }
}
