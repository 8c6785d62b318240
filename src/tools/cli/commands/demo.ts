/** kvctl demo: runs the self-checking tour on a temporary cluster. It touches no other cluster. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseCount, shellWord } from '../../../base/text/index.js';
import { exitCodes } from '../../terminal/index.js';
import { type Command, flag, text } from '../frame/command.js';
import { makeOrders } from '../quickstart/orders.js';
import { runTour } from '../quickstart/tour.js';

const defaultRecords = 100_000;

const config = {
  cluster: 'demo',
  nodes: ['a', 'b', 'c'].map((zone, at) => ({ id: `n${at + 1}`, zone })),
  buckets: ['default', 'orders'].map((name, at) => ({ name, id: at + 1 })),
};

/**
 * Returns a signal that aborts on Ctrl-C, SIGTERM or SIGHUP. The last two would otherwise end this process and leave
 * its cluster running.
 */
function terminationSignal(interrupted: AbortSignal): { readonly signal: AbortSignal; forget(): void } {
  const controller = new AbortController();
  const end = (): void => controller.abort();
  const signals = ['SIGTERM', 'SIGHUP'] as const;
  for (const name of signals) process.on(name, end);
  return {
    signal: AbortSignal.any([interrupted, controller.signal]),
    forget() {
      for (const name of signals) process.off(name, end);
    },
  };
}

export const demo: Command = {
  command: 'demo',
  describe: 'Run a failover demo on a temporary cluster: store records, kill a leader, verify that none is lost',
  builder: (parser) =>
    parser
      .option('records', {
        type: 'string',
        requiresArg: true,
        default: String(defaultRecords),
        describe: 'Number of records to store',
      })
      .option('keep', { type: 'boolean', describe: 'Leave the cluster running, with its data' }),
  async run(context, args) {
    const count = parseCount(text(args, 'records'), '--records', 1);
    const keep = flag(args, 'keep');
    const directory = mkdtempSync(join(tmpdir(), 'ringraft-demo-'));
    const configPath = join(directory, 'demo.config.json');
    writeFileSync(configPath, JSON.stringify(config));
    const kvctl = `kvctl --state-dir ${shellWord(directory)}`;
    const { signal, forget } = terminationSignal(context.signal);
    let code: number = exitCodes.error;
    try {
      code = await runTour({
        io: { ...context.io, signal },
        connect: (state, timeoutMs) => context.connectLocal(state, timeoutMs),
        configPath,
        stateDirectory: directory,
        data: () => makeOrders(count),
        afterwards: keep ? 'stay' : 'end',
        next: [`${kvctl} scan -b orders --prefix oslo/ --limit 10`, `${kvctl} ui`, `${kvctl} status`, `${kvctl} down`],
        isThrownAway: true,
      });
      return code;
    } finally {
      forget();
      if (!keep || code !== exitCodes.ok) rmSync(directory, { recursive: true, force: true, maxRetries: 5 });
    }
  },
};
