/** The continuous archive of a soak run: `kvctl backup archive` as a service, and the commands that maintain it. */
import { closeSync, openSync, readFileSync } from 'node:fs';
import { kvctlPath, runProgram } from '../../../support/cluster.js';
import { TestProcess } from '../../../support/test-process.js';

export class Archive {
  readonly process: TestProcess;
  readonly logPath: string;
  private pointCount = 0;

  /** `targetArgs` point kvctl at the cluster, with an administrator's login. */
  constructor(
    private readonly directory: string,
    private readonly targetArgs: readonly string[],
    intervalMs: number,
  ) {
    const args = ['backup', 'archive', directory, '--every', `${intervalMs}ms`, '-o', 'json'];
    this.logPath = `${directory}.log`;
    const log = openSync(this.logPath, 'a');
    this.process = new TestProcess(process.execPath, [kvctlPath, ...targetArgs, ...args], process.env, log);
    closeSync(log);
  }

  /** The number of restore points that were stored since the previous call. */
  takePointCount(): number {
    const previousCount = this.pointCount;
    this.pointCount = readFileSync(this.logPath, 'utf8').split('{"point":').length - 1;
    return this.pointCount - previousCount;
  }

  /** Prunes the archive while it runs, and verifies what is left. Returns the problem, if there is one. */
  async pruneAndVerify(): Promise<string | undefined> {
    for (const [command = '', ...flags] of [['prune', '--keep', '1', '--points', '1h'], ['verify']]) {
      const args = [...this.targetArgs, 'backup', command, this.directory, ...flags];
      const { code, stdout, stderr } = await runProgram(kvctlPath, args);
      if (code !== 0) return `kvctl backup ${command}: exit code ${code}: ${stdout}${stderr}`;
    }
    return undefined;
  }
}
