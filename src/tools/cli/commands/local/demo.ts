/** kvctl demo: runs the self-checking tour on a temporary cluster. It touches no other cluster. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { shellQuote } from '../../../../base/text/index.js';
import { exitCodes } from '../../../terminal/index.js';
import { flag, option } from '../../frame/arguments.js';
import { defineCommand } from '../../frame/command.js';
import { countFrom } from '../../options/parsers.js';
import { makeOrders } from '../../quickstart/orders.js';
import { runTour } from '../../quickstart/tour.js';

const defaultRecords = 100_000;

const demoConfig = {
  cluster: 'demo',
  nodes: ['a', 'b', 'c'].map((zone, index) => ({ id: `n${index + 1}`, zone })),
  buckets: ['default', 'orders'].map((name, index) => ({ name, id: index + 1 })),
};

export const demo = defineCommand({
  name: 'demo',
  describe: 'Run a failover demo on a temporary cluster: store records, kill a leader, verify that none is lost',
  args: {
    records: option('Number of records to store', { default: String(defaultRecords), parse: countFrom(1) }),
    keep: flag('Leave the cluster running, with its data'),
  },
  async run(context, args) {
    const { records: recordCount, keep: shouldKeep } = args;
    const directory = mkdtempSync(join(tmpdir(), 'ringraft-demo-'));
    const configPath = join(directory, 'demo.config.json');
    writeFileSync(configPath, JSON.stringify(demoConfig));
    const commandPrefix = `kvctl --state-dir ${shellQuote(directory)}`;
    context.disableInterruptTimeout();
    let exitCode: number = exitCodes.error;
    try {
      exitCode = await runTour({
        io: context.io,
        connect: (state, timeoutMs) => context.connectLocal(state, timeoutMs),
        configPath,
        stateDirectory: directory,
        loadData: () => makeOrders(recordCount),
        afterTour: shouldKeep ? 'stay' : 'end',
        suggestedCommands: [
          `${commandPrefix} scan -b orders --prefix oslo/ --limit 10`,
          `${commandPrefix} ui`,
          `${commandPrefix} status`,
          `${commandPrefix} down`,
        ],
        isDisposable: true,
      });
      return exitCode;
    } finally {
      if (!shouldKeep || exitCode !== exitCodes.ok) rmSync(directory, { recursive: true, force: true, maxRetries: 5 });
    }
  },
});
