import { CheckedCall } from '../checkers/reads.js';
import { describeVersion } from '../oracle/oracle.js';
import { type ClientProgram, ignoreClientError } from '../program.js';
import type { StoreRun } from '../run.js';
import type { WriteLoad } from './write-load.js';

/** Other workloads write these keys too. */
const sharedKeys = ['hot-1', 'kept-1'];

export class OverlapLoad {
  /** In the order of the calls. */
  private readonly puts: { readonly call: CheckedCall; readonly key: string; readonly value: string }[] = [];

  constructor(
    private readonly run: StoreRun,
    private readonly program: ClientProgram,
    private readonly writes: WriteLoad,
  ) {}

  async step(bucket: string): Promise<void> {
    const { run, program } = this;
    const key = program.pick(sharedKeys);
    const put = (): Promise<void> => {
      const isUnique = run.has('unique') && program.between(0, 5) === 0;
      const value = run.newValue(isUnique ? { email: `overlap-${run.issuedAtMs.size}` } : {});
      const options = program.pick([{}, {}, { timeoutMs: program.pick([1, 20, 200]) }]);
      const call = new CheckedCall(program.site, bucket, program.name);
      this.puts.push({ call, key, value });
      return this.writes.put(program, call, key, value, options).catch(ignoreClientError);
    };
    await Promise.all(Array.from({ length: this.program.between(2, 5) }, put));
  }

  checkFinalState(): void {
    const positions = new Map<string | undefined, number>(this.puts.map(({ value }, index) => [value, index]));
    for (const [position, { call, key, value }] of this.puts.entries()) {
      call.check('call-order', ({ oracle }) => {
        const versions = oracle.versionsOf(key).filter(({ isRestored }) => !isRestored);
        const ownVersion = versions.find((version) => version.value === value);
        const laterVersion = versions.find((version) => (positions.get(version.value) ?? 0) > position);
        if (ownVersion === undefined || laterVersion === undefined || ownVersion.revision < laterVersion.revision)
          return undefined;
        return `${key}: ${describeVersion(ownVersion)} was called before ${describeVersion(laterVersion)}`;
      });
    }
  }
}
