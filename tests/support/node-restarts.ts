/** A program that runs one node several times with `runNode`, and prints each outcome. It never calls `process.exit`. */
import { isRingraftError } from '../../src/base/index.js';
import { loadNodeConfig, parseDaemonFlags, planNodeProcesses } from '../../src/kvd/daemon/index.js';
import { runNode } from '../../src/kvd/run-node.js';

async function runUntilServing(extraArgs: readonly string[]): Promise<void> {
  const flags = parseDaemonFlags([...process.argv.slice(2), ...extraArgs], {});
  if (typeof flags === 'string') throw new Error(`--${flags} runs no node`);
  const config = loadNodeConfig(flags, {});
  const [nodeSpec] = await planNodeProcesses(flags, config);
  const stopping = new AbortController();
  const log = (_: unknown, message: string): void => {
    if (message === 'serving') stopping.abort();
  };
  const logger = { debug: log, info: log, warn: log, error: log };
  const outcome = await runNode({ flags, config, nodeSpec, logger, stopping: stopping.signal }).then(
    () => 'stopped',
    (error: unknown) => (isRingraftError(error) ? error.code : String(error)),
  );
  process.stdout.write(`${outcome}\n`);
}

await runUntilServing([]);
// The node refuses this only after it has opened its files and connected.
await runUntilServing(['--set', 'shards=2']);
await runUntilServing([]);
