/** The kvd process: its flags, signals and exit code. */
import { isRingraftError, messageOf } from '../base/index.js';
import type { PageHandlers } from '../protocol/metrics/index.js';
import { LoginReloader } from '../protocol/transport/index.js';
import {
  buildLogger,
  daemonUsage,
  exitCodeOf,
  exitCodes,
  keepHeapSmall,
  listenForHangUps,
  loadNodeConfig,
  type NodeHealthSource,
  ParentLink,
  packageVersion,
  parseDaemonFlags,
  planNodeProcesses,
  rereadConfig,
  runMultiProcess,
  stopOnSignals,
  youngBufferCollector,
} from './daemon/index.js';
import { logFailure, memoryPlanOf, runNode, serveHttpEndpoints } from './run-node.js';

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
  const onHangUp = listenForHangUps();
  const config = loadNodeConfig(flags, process.env);
  const parent = ParentLink.ofThisProcess();
  const members = parent === undefined ? await planNodeProcesses(flags, config) : ([parent.processSpec] as const);
  const [nodeSpec] = members;
  const memoryBudget = memoryPlanOf(config, nodeSpec);
  keepHeapSmall(memoryBudget.heap);
  const format = flags.logFormat ?? (process.stdout.isTTY ? 'pretty' : 'json');
  const logger = buildLogger({ level: config.log.level, format, node: nodeSpec.nodeId });
  const stopping = stopOnSignals(logger, parent);
  if (members.length > 1) {
    const startHttpServer = async (pages: PageHandlers): Promise<void> =>
      void (await serveHttpEndpoints(flags, pages, logger));
    const exitCode = runMultiProcess(members, { logger, cluster: config.cluster, stopping, startHttpServer, onHangUp });
    process.exit(await exitCode.catch((error: unknown) => logFailure(error, logger, stopping)));
  }
  const name = `ringraft ${config.cluster} ${nodeSpec.nodeId} login test`;
  const loginReloader = new LoginReloader({ logger, name, readConfig: () => rereadConfig(flags, process.env) }, config);
  onHangUp(() => void loginReloader.reload());
  const healthSource: NodeHealthSource = { isStopping: () => stopping.aborted };
  parent?.serveStatusFrom(healthSource);
  await runNode({
    flags,
    config: loginReloader.config,
    nodeSpec,
    memoryBudget,
    logger,
    stopping,
    healthSource,
    parent,
    onPayload: youngBufferCollector(),
    // No response may be sent after a fatal error, so the process exits without cleanup and without draining NATS.
    onFatal: (_, exitCode) => process.exit(exitCode),
  });
  process.exit(exitCodes.stopped);
}

export function runKvd(): void {
  process.on('unhandledRejection', (error) => {
    process.stderr.write(
      `kvd: unexpected: ${error instanceof Error ? error.stack : String(error)}\nStart the node again, and report this error as a bug.\n`,
    );
    process.exit(exitCodes.error);
  });

  run().catch((error: unknown) => {
    process.stderr.write(`kvd: ${isRingraftError(error) ? `${error.code}: ` : ''}${messageOf(error)}\n`);
    process.exit(exitCodeOf(error));
  });
}
