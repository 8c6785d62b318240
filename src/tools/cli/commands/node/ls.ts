/** kvctl node ls: one line per node, combining the node's own status with the manager's view, if there is a manager. */
import { isRingraftError, lowest } from '../../../../base/index.js';
import { formatAge, formatBytes } from '../../../../base/text/index.js';
import type { ClusterClient } from '../../../../protocol/calls/index.js';
import { ClusterHealth } from '../../../../protocol/health/index.js';
import type {
  ClusterMap,
  ClusterView,
  ComparedDiskSpeed,
  Liveness,
  MapNode,
  NodeCondition,
} from '../../../../protocol/wire/index.js';
import { findNode, tryFetchView } from '../../../../router/admin-tasks/index.js';
import {
  checkDiskRollbacks,
  checkNodeHealth,
  confirmAbsences,
  type LastContact,
  lastContactsOf,
  type NodeState,
  type SurveyedNode,
  surveyNodes,
} from '../../../health/index.js';
import { type Colors, colorsFor, type Io, table } from '../../../terminal/index.js';
import { findingText, warningLines } from '../../diagnostics/findings.js';
import { flag } from '../../frame/arguments.js';
import { defineCommand } from '../../frame/command.js';
import { printOnce, printRepeatedly, watchOption } from '../../output/refresh.js';

/** The timeout for the manager's view. It is short so that the listing stays fast when there is no manager. */
const managerTimeoutMs = 1000;

type NodeListRow = {
  readonly id: string;
  readonly state: NodeState;
  /** The node runs, but cannot be reached through this nats-server. */
  readonly isHeardByPeers?: true;
  readonly zone: string;
  /** Absent if the node declares no host. */
  readonly host?: string;
  readonly region?: string;
  readonly weight: number;
  readonly condition: NodeCondition;
  /**
   * The verdict of the manager's failure detector. This field and the next five are null if no manager responds or the
   * manager has not heard from the node.
   */
  readonly liveness: Liveness | null;
  readonly lastHeardAgoMs: number | null;
  /** `placed` counts the replicas that the map assigns to the node, `leaving` those that it still has to hand over. */
  readonly placed: number | null;
  readonly leaving: number | null;
  readonly diskUsedBytes: number | null;
  readonly diskFreeBytes: number | null;
  /** This field and the following ones come from the node itself. They are null while it does not respond. */
  readonly replicas: number | null;
  readonly leaders: number | null;
  readonly quiet: number | null;
  readonly damaged: number | null;
  readonly memoryBytes: number | null;
  readonly logBytes: number | null;
  readonly logFull: boolean | null;
  readonly diskSpeed: ComparedDiskSpeed | null;
  readonly version: string | null;
  readonly uptimeMs: number | null;
  readonly heardBy: readonly LastContact[];
};

type NodeListing = {
  readonly cluster: string;
  /** Null if no manager responds. */
  readonly manager: string | null;
  readonly nodes: readonly NodeListRow[];
  readonly warnings: readonly string[];
};

const unknownNodeFields = {
  replicas: null,
  leaders: null,
  quiet: null,
  damaged: null,
  memoryBytes: null,
  logBytes: null,
  logFull: null,
  diskSpeed: null,
  version: null,
  uptimeMs: null,
};

type NodeReportedFields = Pick<NodeListRow, keyof typeof unknownNodeFields>;

type ManagerReportedFields = Pick<
  NodeListRow,
  'condition' | 'liveness' | 'lastHeardAgoMs' | 'placed' | 'leaving' | 'diskUsedBytes' | 'diskFreeBytes'
>;

function managerFieldsOf({ id, condition }: MapNode, view: ClusterView | undefined): ManagerReportedFields {
  const node = view && findNode(view, id);
  return {
    condition: node?.condition ?? condition,
    liveness: node?.liveness ?? null,
    lastHeardAgoMs: node?.lastHeardAgoMs ?? null,
    placed: node?.replicas ?? null,
    leaving: node?.leaving ?? null,
    diskUsedBytes: node?.facts?.diskUsedBytes ?? null,
    diskFreeBytes: node?.facts?.diskFreeBytes ?? null,
  };
}

function nodeFieldsOf({ status }: SurveyedNode): NodeReportedFields {
  if (status === undefined) return unknownNodeFields;
  const { shards } = status;
  return {
    replicas: shards.length,
    leaders: shards.filter(({ role }) => role === 'leader').length,
    quiet: shards.filter(({ isQuiet }) => isQuiet === true).length,
    damaged: shards.filter(({ role }) => role === 'damaged').length,
    memoryBytes: status.memory.residentBytes,
    logBytes: status.wal.bytesOnDisk,
    logFull: status.wal.isFull,
    diskSpeed: status.diskSpeed,
    version: status.version,
    uptimeMs: status.uptimeMs,
  };
}

function buildListing(map: ClusterMap, nodes: readonly SurveyedNode[], view: ClusterView | undefined): NodeListing {
  const { cluster, nodes: mapNodes } = map;
  const rows = nodes.map((node, index): NodeListRow => {
    const mapNode = mapNodes[index] as MapNode;
    const { zone, weight } = view === undefined ? mapNode : (findNode(view, node.id) ?? mapNode);
    const heardBy = lastContactsOf(node.id, nodes);
    const { host, region } = mapNode;
    const location = { zone, ...(host && { host }), ...(region && { region }) };
    return {
      id: node.id,
      state: node.state,
      ...(node.isHeardByPeers && { isHeardByPeers: true }),
      ...location,
      weight,
      ...managerFieldsOf(mapNode, view),
      ...nodeFieldsOf(node),
      heardBy,
    };
  });
  const warnings = [...checkNodeHealth(nodes, view), ...checkDiskRollbacks(new ClusterHealth(map, nodes))].map(
    findingText,
  );
  return { cluster, manager: view?.manager ?? null, nodes: rows, warnings };
}

/** Formats the time since any other node last heard from this one. */
function lastContactText(contacts: readonly LastContact[]): string {
  if (contacts.length === 0) return '-';
  const agesMs = contacts.flatMap(({ heardAgoMs }) => (heardAgoMs === null ? [] : [heardAgoMs]));
  return agesMs.length === 0 ? 'never' : formatAge(lowest(agesMs));
}

type NodeColumn = {
  readonly name: string;
  readonly isLeftAligned?: boolean;
  readonly text: (row: NodeListRow, colors: Colors) => string | number;
};

const formatOrDash = (value: number | null, format: (value: number) => string = String): string =>
  value === null ? '-' : format(value);

const columns = {
  node: { name: 'NODE', isLeftAligned: true, text: ({ id }) => id },
  state: {
    name: 'STATE',
    isLeftAligned: true,
    text({ state, isHeardByPeers }, colors) {
      if (isHeardByPeers) return colors.yellow('out of reach');
      return state === 'up' ? colors.green(state) : colors.red(state);
    },
  },
  condition: {
    name: 'CONDITION',
    isLeftAligned: true,
    text({ condition, leaving, placed }, colors) {
      if (condition === 'up') return '-';
      const remainingReplicas = (placed ?? 0) + (leaving ?? 0);
      return colors.yellow(
        condition === 'draining' && remainingReplicas > 0 ? `${condition} ${remainingReplicas}` : condition,
      );
    },
  },
  zone: { name: 'ZONE', isLeftAligned: true, text: ({ zone }) => zone },
  host: { name: 'HOST', isLeftAligned: true, text: ({ host }) => host ?? '-' },
  region: { name: 'REGION', isLeftAligned: true, text: ({ region }) => region ?? '-' },
  weight: { name: 'WEIGHT', text: ({ weight }) => weight },
  replicas: { name: 'REPLICAS', text: ({ replicas, placed }) => formatOrDash(replicas ?? placed) },
  leaders: { name: 'LEADERS', text: ({ leaders }) => formatOrDash(leaders) },
  quiet: { name: 'QUIET', text: ({ quiet }) => formatOrDash(quiet) },
  damaged: {
    name: 'DAMAGED',
    text: ({ damaged }, colors) => ((damaged ?? 0) > 0 ? colors.red(String(damaged)) : formatOrDash(damaged)),
  },
  memory: { name: 'MEMORY', text: ({ memoryBytes }) => formatOrDash(memoryBytes, formatBytes) },
  log: { name: 'LOG', text: ({ logBytes }) => formatOrDash(logBytes, formatBytes) },
  used: { name: 'DISK USED', text: ({ diskUsedBytes }) => formatOrDash(diskUsedBytes, formatBytes) },
  free: { name: 'DISK FREE', text: ({ diskFreeBytes }) => formatOrDash(diskFreeBytes, formatBytes) },
  version: { name: 'VERSION', isLeftAligned: true, text: ({ version }) => version ?? '-' },
  uptime: { name: 'UPTIME', text: ({ uptimeMs }) => formatOrDash(uptimeMs, formatAge) },
  heard: {
    name: 'HEARD',
    text: ({ liveness, lastHeardAgoMs, heardBy }) =>
      liveness === null || lastHeardAgoMs === null ? lastContactText(heardBy) : formatAge(lastHeardAgoMs),
  },
} satisfies Record<string, NodeColumn>;

/** Selects the columns that say something about this cluster. `--wide` shows the details too. */
function columnsFor({ manager, nodes }: NodeListing, isWide: boolean): readonly NodeColumn[] {
  const c = columns;
  const hasManager = manager !== null;
  const showsDetails = isWide || !hasManager;
  const only = (isShown: boolean, ...shownColumns: NodeColumn[]): NodeColumn[] => (isShown ? shownColumns : []);
  const columnIfUsed = (kind: 'host' | 'region'): NodeColumn[] =>
    only(
      nodes.some((node) => kind in node),
      c[kind],
    );
  return [
    c.node,
    c.state,
    ...only((isWide && hasManager) || nodes.some(({ condition }) => condition !== 'up'), c.condition),
    ...columnIfUsed('region'),
    c.zone,
    ...columnIfUsed('host'),
    c.weight,
    c.replicas,
    c.leaders,
    ...only(showsDetails, c.quiet),
    ...only(
      nodes.some(({ damaged }) => (damaged ?? 0) > 0),
      c.damaged,
    ),
    ...only(showsDetails, c.memory, c.log),
    // The used space is that of the whole disk, and is easily taken for the size of the node's data.
    ...only(isWide, c.used),
    ...only(isWide || hasManager, c.free),
    c.version,
    ...only(showsDetails, c.uptime),
    c.heard,
  ];
}

const formatTable = (nodes: readonly NodeListRow[], visibleColumns: readonly NodeColumn[], colors: Colors): string =>
  table(
    visibleColumns.map(({ name, isLeftAligned }) => ({ name, right: isLeftAligned !== true })),
    nodes.map((row) => visibleColumns.map(({ text }) => text(row, colors))),
    colors,
  );

/** The columns that a narrow terminal loses, in this order. */
const optionalColumns = [
  columns.quiet,
  columns.log,
  columns.weight,
  columns.uptime,
  columns.version,
  columns.memory,
  columns.free,
];

const defaultTerminalWidth = 80;

function formatTableWithin(width: number, listing: NodeListing, isWide: boolean, colors: Colors): string {
  let shown = columnsFor(listing, isWide);
  const fits = (): boolean =>
    formatTable(listing.nodes, shown, colorsFor({}, {}))
      .split('\n')
      .every(({ length }) => length <= width);
  for (const optional of optionalColumns) if (!fits()) shown = shown.filter((column) => column !== optional);
  return formatTable(listing.nodes, shown, colors);
}

function render(listing: NodeListing, isWide: boolean, out: Io['out'], colors: Colors): string {
  const { cluster, manager, nodes, warnings } = listing;
  const width = out.isTTY === true && !isWide ? out.columns || defaultTerminalWidth : Number.POSITIVE_INFINITY;
  const body = formatTableWithin(width, listing, isWide, colors);
  const upCount = nodes.filter(({ state, isHeardByPeers }) => state === 'up' || isHeardByPeers).length;
  const managerText = manager === null ? '' : `, managed by ${manager}`;
  return `cluster ${cluster}, ${upCount} of ${nodes.length} nodes up${managerText}\n${body}${warningLines(warnings, colors)}`;
}

/**
 * Returns a function that fetches the map on every call, because nodes may join or leave. If no node responds, it
 * returns the last map.
 */
function mapReader(client: ClusterClient): (timeoutMs: number) => Promise<ClusterMap> {
  let lastMap: ClusterMap | undefined;
  return async (timeoutMs) => {
    try {
      lastMap = (await client.map(timeoutMs)).map;
    } catch (error) {
      if (lastMap === undefined || !isRingraftError(error)) throw error;
    }
    return lastMap;
  };
}

export const ls = defineCommand({
  name: 'ls',
  aliases: ['list'],
  describe: 'List nodes: their health, replicas and last contact',
  args: { watch: watchOption, wide: flag('Show all columns') },
  examples: [
    ['kvctl node ls', 'list all nodes'],
    ['kvctl node ls --watch', 'refresh every second, such as during a rolling restart'],
    ['kvctl node ls --watch -o json', 'print one line of JSON every second'],
  ],
  epilogue: [
    'Columns:',
    '  STATE      up, down, silent (connected but not responding), or out of reach (runs, but is not reachable from this server)',
    '  CONDITION  draining, drained, or down (unreachable for longer than the setting downAfter)',
    '  REPLICAS   the replicas on the node, including that of the system shard',
    "  DISK FREE  the free space of the node's file system. DISK USED counts other programs' files too",
    '  HEARD      the time since the last contact',
  ].join('\n'),
  async run(context, args) {
    const { io } = context;
    const client = await context.connect();
    const colors = colorsFor(io.out, io.env);
    const readMap = mapReader(client);
    const listingView = {
      async load(timeoutMs: number): Promise<NodeListing> {
        const map = await readMap(timeoutMs);
        const ids = map.nodes.map(({ id }) => id);
        const [view, nodes] = await Promise.all([
          tryFetchView(client, Math.min(managerTimeoutMs, timeoutMs)),
          surveyNodes(client, ids, timeoutMs),
        ]);
        return buildListing(map, await confirmAbsences(client, context.clock, nodes, timeoutMs), view);
      },
      render: (listing: NodeListing): string => render(listing, args.wide, io.out, colors),
      toJson: (listing: NodeListing): NodeListing => listing,
    };
    if (args.watch) await printRepeatedly(context, listingView);
    else await printOnce(context, listingView);
  },
});
