/** kvctl logs: prints the logs of the local cluster's nodes and nats-servers, merged by time. */
import { highest, RingraftError } from '../../../../base/index.js';
import { formatTime } from '../../../../base/text/index.js';
import {
  type LocalLogEntry,
  LocalLogReader,
  logSourcesOf,
  readState,
  searchLocationText,
} from '../../../local-cluster/index.js';
import { colorsFor, escapeToOneLine, exitCodes, jsonLine, write } from '../../../terminal/index.js';
import { flag, operands, option } from '../../frame/arguments.js';
import { defineCommand } from '../../frame/command.js';
import type { Context } from '../../frame/context.js';
import { countFrom } from '../../options/parsers.js';

const pollMs = 200;

const otherClustersAdvice =
  'In other clusters, each kvd logs to its standard output: read it on that machine, for example with journalctl or kubectl logs';

/** Returns the names of the logs. They outlast the processes, so the cluster need not run. */
function requireLocalLogs(context: Context): readonly string[] {
  const { args, io, stateDirectory } = context;
  const namesCluster = args.stateDir === undefined && Boolean(args.server ?? args.config ?? io.env.NATS_URL);
  if (namesCluster && context.localCluster === undefined) {
    const message = 'logs requires a local cluster of `kvctl up`, which --state-dir selects';
    throw new RingraftError('BAD_REQUEST', `${message}. ${otherClustersAdvice}`);
  }
  const sources = logSourcesOf(stateDirectory);
  if (sources.length > 0) return sources;
  const message = `no logs of a local cluster found (${searchLocationText(context.stateSearch)})`;
  throw new RingraftError('CONFIG', `${message}. ${otherClustersAdvice}`);
}

const fieldText = ([name, value]: readonly [string, unknown]): string =>
  `${name}=${typeof value === 'string' && /^[^\s"]+$/.test(value) ? value : JSON.stringify(value)}`;

function lineOf(context: Context, { line, ...entry }: LocalLogEntry, sourceWidth: number): string {
  if (context.wantsJson) return jsonLine(entry);
  if (context.args.output === 'raw') return `${line}\n`;
  const { source, timeMs, level, message, fields } = entry;
  const colors = colorsFor(context.io.out, context.io.env);
  const levelText = escapeToOneLine(level ?? '').padEnd(5);
  const isError = level === 'error' || level === 'fatal';
  const cells = [
    timeMs === null ? '-' : formatTime(timeMs),
    source.padEnd(sourceWidth),
    isError ? colors.red(levelText) : level === 'warn' ? colors.yellow(levelText) : levelText,
    escapeToOneLine([message, ...Object.entries(fields).map(fieldText)].join(' ')),
  ];
  return `${cells.join('  ')}\n`;
}

export const logs = defineCommand({
  name: 'logs',
  onlyReads: true,
  describe: 'Show the logs of the local cluster: its nodes and nats-servers, also after they have stopped',
  args: {
    nodes: operands('Nodes or nats-servers, such as n1 or nats-server [default: all]'),
    lines: option('Number of lines from the end of each log', { alias: 'n', default: '10', parse: countFrom(0) }),
    follow: flag('Keep printing new lines until Ctrl-C', { alias: 'f' }),
  },
  examples: [
    ['kvctl logs', 'show the last lines of every log, merged by time'],
    ['kvctl logs n2 --lines 100', 'find out why n2 has stopped'],
    ['kvctl logs --follow', 'watch a failover as it happens'],
    ['kvctl logs n1 -o raw', 'print the lines as they are in .ringraft/logs'],
  ],
  async run(context, { nodes, lines, follow }) {
    const { io, stateDirectory, signal } = context;
    const knownSources = requireLocalLogs(context);
    const unknownName = nodes.find((name) => !knownSources.includes(name));
    if (unknownName !== undefined) {
      const message = `the local cluster has no log of ${JSON.stringify(unknownName)}, only of ${knownSources.join(', ')}`;
      throw new RingraftError('NOT_FOUND', message);
    }
    const readers = new Map<string, LocalLogReader>();
    const printNewLines = async (maxLines?: number): Promise<void> => {
      // A node may be added while the logs are followed.
      for (const source of nodes.length > 0 ? nodes : logSourcesOf(stateDirectory))
        if (!readers.has(source)) readers.set(source, new LocalLogReader(stateDirectory, source));
      const entries = [...readers.values()].flatMap((reader) => reader.read(maxLines));
      entries.sort((a, b) => (a.timeMs ?? 0) - (b.timeMs ?? 0));
      const sourceWidth = highest([...readers.keys()].map(({ length }) => length));
      if (entries.length > 0) await write(io.out, entries.map((entry) => lineOf(context, entry, sourceWidth)).join(''));
    };
    await printNewLines(lines);
    // A node that was killed logs nothing about it.
    for (const node of readState(stateDirectory)?.nodes ?? [])
      if (readers.has(node.id) && !context.processes.isRunning(node)) context.remark(`${node.id} is not running\n`);
    if (!follow) return exitCodes.ok;
    while (!signal.aborted) {
      await context.pause(pollMs);
      await printNewLines();
    }
    return exitCodes.interrupted;
  },
});
