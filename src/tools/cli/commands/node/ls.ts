/** kvctl node ls: one line per node, combining the node's own status with the manager's view, if there is a manager. */
import { isRingraftError, lowest } from '../../../../base/index.js';
import { formatAge, formatBytes } from '../../../../base/text/index.js';
import { nodeIn, viewIfManaged } from '../../../../client/admin/index.js';
import type { RingraftClient } from '../../../../client/core/index.js';
import type {
  ClusterMap,
  ClusterView,
  ComparedDiskSpeed,
  Liveness,
  MapNode,
  NodeCondition,
} from '../../../../protocol/wire/index.js';
import {
  heardOf,
  judgeNodes,
  type LastContact,
  type NodeState,
  type SurveyedNode,
  survey,
} from '../../../health/index.js';
import { type Colors, colorsFor, exitCodes, table } from '../../../terminal/index.js';
import { type Command, flag } from '../../frame/command.js';
import { findingText, warningLines } from '../../parts/findings.js';
import { show, watch, watchOption } from '../../parts/watch.js';

/** The timeout for the manager's view. It is short so that the listing stays fast when there is no manager. */
const maxManagerMs = 1000;

type Row = {
  readonly id: string;
  readonly state: NodeState;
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
  /** Null if the node does not respond, or runs an older release that does not report its disk speed. */
  readonly diskSpeed: ComparedDiskSpeed | null;
  readonly version: string | null;
  readonly uptimeMs: number | null;
  readonly heardBy: readonly LastContact[];
};

type Listing = {
  readonly cluster: string;
  /** Null if no manager responds. */
  readonly manager: string | null;
  readonly nodes: readonly Row[];
  readonly warnings: readonly string[];
};

const unknown = {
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

type OwnFacts = Pick<Row, keyof typeof unknown>;

type ManagerFacts = Pick<
  Row,
  'condition' | 'liveness' | 'lastHeardAgoMs' | 'placed' | 'leaving' | 'diskUsedBytes' | 'diskFreeBytes'
>;

function managerFacts({ id, condition }: MapNode, view: ClusterView | undefined): ManagerFacts {
  const node = view && nodeIn(view, id);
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

function factsOf({ status }: SurveyedNode): OwnFacts {
  if (status === undefined) return unknown;
  const { shards } = status;
  return {
    replicas: shards.length,
    leaders: shards.filter(({ role }) => role === 'leader').length,
    quiet: shards.filter(({ isQuiet }) => isQuiet === true).length,
    damaged: shards.filter(({ role }) => role === 'damaged').length,
    memoryBytes: status.memory.residentBytes,
    logBytes: status.wal.bytesOnDisk,
    logFull: status.wal.isFull,
    diskSpeed: status.diskSpeed ?? null,
    version: status.version,
    uptimeMs: status.uptimeMs ?? Math.max(0, Date.now() - status.startedAtMs),
  };
}

function listing(
  { cluster, nodes: placed }: ClusterMap,
  nodes: readonly SurveyedNode[],
  view: ClusterView | undefined,
): Listing {
  const rows = nodes.map((node, at): Row => {
    const entry = placed[at] as MapNode;
    const { zone, weight } = view === undefined ? entry : (nodeIn(view, node.id) ?? entry);
    const heardBy = heardOf(node.id, nodes);
    const { host, region } = entry;
    const place = { zone, ...(host && { host }), ...(region && { region }) };
    return {
      id: node.id,
      state: node.state,
      ...place,
      weight,
      ...managerFacts(entry, view),
      ...factsOf(node),
      heardBy,
    };
  });
  const warnings = judgeNodes(nodes, view).map(findingText);
  return { cluster, manager: view?.manager ?? null, nodes: rows, warnings };
}

/** Formats the time since any other node last heard from this one. */
function heardText(heard: readonly LastContact[]): string {
  if (heard.length === 0) return '-';
  const ages = heard.flatMap(({ heardAgoMs }) => (heardAgoMs === null ? [] : [heardAgoMs]));
  return ages.length === 0 ? 'never' : formatAge(lowest(ages));
}

type Column = {
  readonly name: string;
  readonly isLeft?: boolean;
  readonly text: (row: Row, colors: Colors) => string | number;
};

const dash = (value: number | null, format: (value: number) => string = String): string =>
  value === null ? '-' : format(value);

const columns = {
  node: { name: 'NODE', isLeft: true, text: ({ id }) => id },
  state: {
    name: 'STATE',
    isLeft: true,
    text({ state, liveness }, colors) {
      const isWell = (liveness ?? state) === 'alive' || (liveness ?? state) === 'up';
      return isWell ? colors.green(liveness ?? state) : colors.red(liveness ?? state);
    },
  },
  condition: {
    name: 'CONDITION',
    isLeft: true,
    text({ condition, leaving, placed }, colors) {
      if (condition === 'up') return condition;
      const left = (placed ?? 0) + (leaving ?? 0);
      return colors.yellow(condition === 'draining' && left > 0 ? `${condition} ${left}` : condition);
    },
  },
  zone: { name: 'ZONE', isLeft: true, text: ({ zone }) => zone },
  host: { name: 'HOST', isLeft: true, text: ({ host }) => host ?? '-' },
  region: { name: 'REGION', isLeft: true, text: ({ region }) => region ?? '-' },
  weight: { name: 'WEIGHT', text: ({ weight }) => weight },
  replicas: { name: 'REPLICAS', text: ({ replicas }) => dash(replicas) },
  groups: { name: 'GROUPS', text: ({ replicas, placed }) => dash(replicas ?? placed) },
  leaders: { name: 'LEADERS', text: ({ leaders }) => dash(leaders) },
  quiet: { name: 'QUIET', text: ({ quiet }) => dash(quiet) },
  damaged: {
    name: 'DAMAGED',
    text: ({ damaged }, colors) => ((damaged ?? 0) > 0 ? colors.red(String(damaged)) : dash(damaged)),
  },
  memory: { name: 'MEMORY', text: ({ memoryBytes }) => dash(memoryBytes, formatBytes) },
  log: { name: 'LOG', text: ({ logBytes }) => dash(logBytes, formatBytes) },
  used: { name: 'USED', text: ({ diskUsedBytes }) => dash(diskUsedBytes, formatBytes) },
  free: { name: 'FREE', text: ({ diskFreeBytes }) => dash(diskFreeBytes, formatBytes) },
  version: { name: 'VERSION', isLeft: true, text: ({ version }) => version ?? '-' },
  uptime: { name: 'UPTIME', text: ({ uptimeMs }) => dash(uptimeMs, formatAge) },
  heard: {
    name: 'HEARD',
    text: ({ liveness, lastHeardAgoMs, heardBy }) =>
      liveness === null || lastHeardAgoMs === null ? heardText(heardBy) : formatAge(lastHeardAgoMs),
  },
} satisfies Record<string, Column>;

/** Selects the columns. The default set fits in 100 characters if names are short; `--wide` shows all columns. */
function columnsFor({ manager, nodes }: Listing, isWide: boolean): readonly Column[] {
  const c = columns;
  const hasDamage = nodes.some(({ damaged }) => (damaged ?? 0) > 0);
  const hasConditions = nodes.some(({ condition }) => condition !== 'up');
  const named = (kind: 'host' | 'region'): Column[] => (nodes.some((node) => kind in node) ? [c[kind]] : []);
  const place = [...named('region'), c.zone, ...named('host')];
  const first = [c.node, c.state, ...(manager !== null || hasConditions ? [c.condition] : []), ...place, c.weight];
  const damaged = hasDamage ? [c.damaged] : [];
  const disk = [c.used, c.free];
  if (isWide) {
    return [...first, c.groups, c.leaders, c.quiet, ...damaged, c.memory, c.log, ...disk, c.version, c.uptime, c.heard];
  }
  if (manager !== null) return [...first, c.groups, c.leaders, ...damaged, ...disk, c.version, c.heard];
  return [...first, c.replicas, c.leaders, c.quiet, ...damaged, c.memory, c.log, c.version, c.uptime, c.heard];
}

function drawn(found: Listing, isWide: boolean, colors: Colors): string {
  const { cluster, manager, nodes, warnings } = found;
  const shown = columnsFor(found, isWide);
  const body = table(
    shown.map(({ name, isLeft }) => ({ name, right: isLeft !== true })),
    nodes.map((row) => shown.map(({ text }) => text(row, colors))),
    colors,
  );
  const up = nodes.filter(({ state }) => state === 'up').length;
  const managed = manager === null ? '' : `, managed by ${manager}`;
  return `cluster ${cluster}, ${up} of ${nodes.length} nodes up${managed}\n${body}${warningLines(warnings, colors)}`;
}

/**
 * Returns a function that fetches the map on every call, because nodes may join or leave. If no node responds, it
 * returns the last map.
 */
function mapReader(client: RingraftClient): (timeoutMs: number) => Promise<ClusterMap> {
  let last: ClusterMap | undefined;
  return async (timeoutMs) => {
    try {
      last = (await client.map(timeoutMs)).map;
    } catch (error) {
      if (last === undefined || !isRingraftError(error)) throw error;
    }
    return last;
  };
}

export const ls: Command = {
  command: ['ls', 'list'],
  describe: 'List nodes: their health, replicas and last contact',
  builder: (parser) =>
    watchOption(parser)
      .option('wide', { type: 'boolean', describe: 'Show all columns' })
      .example('$0 node ls', 'list all nodes')
      .example('$0 node ls --watch', 'refresh every second, such as during a rolling restart')
      .example('$0 node ls --watch -o json', 'print one line of JSON every second')
      .epilog(
        [
          'Columns:',
          '  STATE      alive, suspect, dead, or left (shut down). Without a manager: up, down, or silent',
          '             (connected but not responding)',
          '  CONDITION  up, draining, drained, or down (unreachable for longer than the setting downAfter)',
          '  GROUPS     the replicas on the node, including that of the system shard',
          '  HEARD      the time since the last contact',
          '',
        ].join('\n'),
      ),
  async run(context, args) {
    const { io } = context;
    const client = await context.connect();
    const colors = colorsFor(io.out, io.env);
    const readMap = mapReader(client);
    const watched = {
      async look(timeoutMs: number): Promise<Listing> {
        const map = await readMap(timeoutMs);
        const ids = map.nodes.map(({ id }) => id);
        const [view, nodes] = await Promise.all([
          viewIfManaged(client, Math.min(maxManagerMs, timeoutMs)),
          survey(client, ids, timeoutMs),
        ]);
        return listing(map, nodes, view);
      },
      draw: (found: Listing): string => drawn(found, flag(args, 'wide'), colors),
      data: (found: Listing): Listing => found,
    };
    if (flag(args, 'watch')) await watch(context, watched);
    else await show(context, watched);
    return exitCodes.ok;
  },
};
