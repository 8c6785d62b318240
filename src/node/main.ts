#!/usr/bin/env node
import { isRingraftError, messageOf } from '../base/index.js';
import type { Pages } from '../protocol/metrics/index.js';
import {
  buildLogger,
  configFrom,
  daemonUsage,
  exitCodeOf,
  exitCodes,
  keepHeapSmall,
  membersOf,
  type NodeView,
  ParentLink,
  packageVersion,
  parseDaemonFlags,
  runMultiProcess,
  stopOnSignals,
  youngBufferCollector,
} from './daemon/index.js';
import { logFailure, memoryPlanOf, runNode, servePages } from './run-node.js';

async function run(): Promise<void> {
  const flags = parseDaemonFlags(process.argv.slice(2), process.env);
  if (flags === 'help') {
    process.stdout.write(daemonUsage);
    return;
  }
  if (flags === 'version') {
    process.stdout.write(`${packageVersion()}\n`);
    return;
  }
  const config = configFrom(flags, process.env);
  const parent = ParentLink.ofThisProcess();
  const members = parent === undefined ? await membersOf(flags, config) : ([parent.member] as const);
  const [member] = members;
  const memory = memoryPlanOf(config, member);
  keepHeapSmall(memory.heap);
  const format = flags.logFormat ?? (process.stdout.isTTY ? 'pretty' : 'json');
  const logger = buildLogger({ level: config.log.level, format, node: member.nodeId });
  const stopping = stopOnSignals(logger, parent);
  if (members.length > 1) {
    const openPages = async (pages: Pages): Promise<void> => void (await servePages(flags, pages, logger));
    const running = runMultiProcess(members, { logger, cluster: config.cluster, stopping, openPages });
    process.exit(await running.catch((error: unknown) => logFailure(error, logger, stopping)));
  }
  const view: NodeView = { isStopping: () => stopping.aborted };
  parent?.answerFrom(view);
  await runNode({
    ...{ flags, config, member, memory, logger, stopping, view, parent },
    onPayload: youngBufferCollector(),
    // No response may be sent after a fatal error, so the process exits without cleanup and without draining NATS.
    onFatal: (_, exitCode) => process.exit(exitCode),
  });
  process.exit(exitCodes.stopped);
}

process.on('unhandledRejection', (error) => {
  process.stderr.write(`kvd: unexpected: ${error instanceof Error ? error.stack : String(error)}\n`);
  process.exit(exitCodes.error);
});

run().catch((error: unknown) => {
  process.stderr.write(`kvd: ${isRingraftError(error) ? `${error.code}: ` : ''}${messageOf(error)}\n`);
  process.exit(exitCodeOf(error));
});
