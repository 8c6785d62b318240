/**
 * Injects a fault, verifies that it has taken effect, and removes it.
 *
 * Invariants:
 * 1. A fault is recorded in the ledger before it is injected, and stays there until it is completely undone. So a heal
 *    after a crash finds it.
 * 2. With `mustShow`, a fault whose effect cannot be observed is undone and reported as an error.
 */
import { assertNever, messageOf, RingraftError } from '../../base/index.js';
import { counted } from '../../base/text/index.js';
import { mergeNodeFaults, type NodeFaults } from '../../protocol/node-faults/index.js';
import type { FaultTarget } from './fault-target.js';
import type { LedgerEntry } from './ledger.js';
import { linkEffectsOf } from './link-plans.js';
import type { SmallDisk } from './small-disk.js';
import { describeFault, type FaultSpec } from './specs.js';
import { brokerOf, type Endpoint, type Link } from './types.js';

const probeMs = 1000;
const pollMs = 25;
const endTimeoutMs = 15_000;
const slowConsumerGraceMs = 10_000;

type InForce = Pick<LedgerEntry, 'id' | 'spec'>;

export type Injection = InForce & {
  readonly description: string;
  /** The observation that shows that the fault is active. Undefined if there is none yet and none was required. */
  readonly evidence: string | undefined;
};

export type InjectOptions = {
  /** How long to look for evidence of the fault. Some faults show only under load. */
  readonly seenTimeoutMs: number;
  /** Whether a fault without evidence is removed, with an error. */
  readonly mustShow: boolean;
  /** Stops the search for evidence. */
  readonly signal?: AbortSignal;
};

/**
 * Resolves once there is evidence of the fault, or the search ends. With `mustShow`, rejects with TIMEOUT if there is
 * none.
 */
export async function injectFault(
  ground: FaultTarget,
  spec: FaultSpec,
  { seenTimeoutMs, mustShow, signal }: InjectOptions,
): Promise<Injection> {
  check(ground, spec);
  const description = describeFault(spec);
  const before = await witnessOf(ground, spec);
  const entry = ground.ledger.add(spec);
  try {
    await putInForce(ground, entry);
    const evidence = await firstOf(ground, before, seenTimeoutMs, signal);
    if (evidence === undefined && mustShow) throw notSeen(description);
    return { id: entry.id, spec, description, evidence };
  } catch (error) {
    await removeFault(ground, entry).catch(() => {});
    throw error;
  }
}

/** Undoes a fault completely. It can be called again after a partial failure. */
export async function removeFault(ground: FaultTarget, { id, spec }: InForce): Promise<void> {
  await undo(ground, id, spec);
  ground.ledger.remove(id);
}

/** Removes all active faults. Those that cannot be undone are reported at the end. */
export async function healAll(ground: FaultTarget): Promise<readonly LedgerEntry[]> {
  const entries = ground.ledger.list();
  const failures: string[] = [];
  for (const entry of [...entries].reverse()) {
    await removeFault(ground, entry).catch((error: unknown) => failures.push(`${entry.id}: ${messageOf(error)}`));
  }
  await ground.control?.heal();
  if (failures.length > 0)
    throw new RingraftError(
      'UNREACHABLE',
      `cannot heal some faults: ${failures.join('; ')}. They may still be active; run \`kvctl fault heal\` again`,
    );
  return entries;
}

/** Throws BAD_REQUEST if the fault names an unknown node, or needs a topology that this cluster lacks. */
function check({ nodes, control }: FaultTarget, spec: FaultSpec): void {
  for (const node of nodesOf(spec)) {
    if (!nodes.includes(node)) {
      throw new RingraftError('BAD_REQUEST', `node ${node} not found. The local cluster has ${nodes.join(', ')}`);
    }
  }
  if (control === undefined && needsTopology(spec)) {
    const how = "In the cluster's directory, run `kvctl down` and `kvctl up --topology clustered`";
    throw new RingraftError('BAD_REQUEST', `${spec.kind} requires a cluster with a nats-server for each node. ${how}`);
  }
}

/** Returns the nodes that a fault names. */
export function nodesOf(spec: FaultSpec): readonly string[] {
  switch (spec.kind) {
    case 'split':
      return spec.groups.flat();
    case 'majorities-ring':
      return [];
    case 'one-way':
      return [spec.from, spec.to];
    case 'flaky':
    case 'throttle':
    case 'reset':
      return spec.nodes;
    default:
      return [spec.node];
  }
}

const withoutTopology: readonly FaultSpec['kind'][] = ['kill', 'pause'];

const needsTopology = ({ kind }: FaultSpec): boolean => !withoutTopology.includes(kind);

async function putInForce(ground: FaultTarget, { id, spec }: InForce): Promise<void> {
  const { processes } = ground;
  switch (spec.kind) {
    case 'kill':
      processes.signal(spec.node, 'SIGKILL');
      return;
    case 'pause':
      processes.signal(spec.node, 'SIGSTOP');
      return;
    case 'broker-restart':
      processes.signal(brokerOf(spec.node), 'SIGTERM');
      return;
    case 'disk-full':
    case 'disk-slow':
    case 'clock-jump':
      if (diskToFill(ground, spec) === undefined) await tellNode(ground, spec.node);
      else diskToFill(ground, spec)?.keepFull();
      return;
    case 'reset':
      return;
    default: {
      const effects = linkEffectsOf(spec, ground.nodes);
      await ground.control?.inject({ id, description: describeFault(spec), effects });
    }
  }
}

async function undo(ground: FaultTarget, id: string, spec: FaultSpec): Promise<void> {
  const { processes } = ground;
  switch (spec.kind) {
    case 'kill':
      await processes.start(spec.node);
      return;
    case 'pause':
      processes.signal(spec.node, 'SIGCONT');
      return;
    case 'broker-restart':
      await untilEnded(ground, brokerOf(spec.node));
      await processes.start(brokerOf(spec.node));
      return;
    case 'disk-full':
    case 'disk-slow':
    case 'clock-jump':
      if (diskToFill(ground, spec) === undefined) await tellNode(ground, spec.node, id);
      else diskToFill(ground, spec)?.makeSpace();
      return;
    case 'reset':
      return;
    default:
      await ground.control?.remove(id);
  }
}

/**
 * Returns the file system to fill for a `disk-full` fault. Undefined for other faults, or if the node has to simulate a
 * full disk.
 */
const diskToFill = ({ disks }: FaultTarget, spec: FaultSpec): SmallDisk | undefined =>
  spec.kind === 'disk-full' ? disks?.get(spec.node) : undefined;

/** Sends a node all its simulated faults from the ledger, except the one with the id `ending`. */
async function tellNode(ground: FaultTarget, node: string, ending?: string): Promise<void> {
  const mine = ground.ledger.list().filter(({ id }) => id !== ending);
  const inside = mine.filter(({ spec }) => diskToFill(ground, spec) === undefined);
  const faults = inside.flatMap(({ spec }) => ('node' in spec && spec.node === node ? insideOf(spec) : []));
  await ground.setNodeFaults(node, mergeNodeFaults(faults));
}

function insideOf(spec: FaultSpec): readonly NodeFaults[] {
  switch (spec.kind) {
    case 'disk-full':
      return [{ disk: { full: true } }];
    case 'disk-slow':
      return [{ disk: { writeDelayMs: spec.delayMs } }];
    case 'clock-jump':
      return [{ clockOffsetMs: spec.offsetMs }];
    default:
      return [];
  }
}

/** A check that is polled until it returns evidence of the fault. */
type Witness = () => Promise<string | undefined> | string | undefined;

async function firstOf(
  ground: FaultTarget,
  look: Witness,
  timeoutMs: number,
  signal?: AbortSignal,
): Promise<string | undefined> {
  const deadlineMs = ground.nowMs() + timeoutMs;
  for (;;) {
    const evidence = await look();
    if (evidence !== undefined || ground.nowMs() >= deadlineMs || signal?.aborted === true) return evidence;
    await ground.pause(pollMs);
  }
}

const notSeen = (what: string): RingraftError =>
  new RingraftError(
    'TIMEOUT',
    `${what}: timed out waiting for it to take effect. Check \`kvctl status\` and \`kvctl fault ls\`, and try again`,
    { happened: 'unknown' },
  );

async function untilEnded(ground: FaultTarget, endpoint: Endpoint): Promise<void> {
  const look = (): string | undefined => (ground.processes.conditionOf(endpoint) === 'ended' ? 'ended' : undefined);
  if ((await firstOf(ground, look, endTimeoutMs)) === undefined) throw notSeen(`stopping ${endpoint}`);
}

/** Prepares the check before the fault is injected, since most checks compare with the earlier state. */
async function witnessOf(ground: FaultTarget, spec: FaultSpec): Promise<Witness> {
  const { processes } = ground;
  const conditionIs = (endpoint: Endpoint, wanted: string, evidence: string): Witness => {
    if (processes.conditionOf(endpoint) === 'ended')
      throw new RingraftError('CONFLICT', `${endpoint} is not running, so the fault was not injected. Start it first`);
    return () => (processes.conditionOf(endpoint) === wanted ? evidence : undefined);
  };
  switch (spec.kind) {
    case 'kill':
      return conditionIs(spec.node, 'ended', `the process of ${spec.node} has exited`);
    case 'pause':
      return conditionIs(spec.node, 'stopped', `the process of ${spec.node} is stopped`);
    case 'broker-restart':
      return conditionIs(brokerOf(spec.node), 'ended', `${brokerOf(spec.node)} has ended`);
    case 'slow-consumer':
      return slowConsumerWitness(ground, spec.node);
    case 'disk-full':
    case 'disk-slow':
    case 'clock-jump':
      return nodeFaultWitness(ground, spec);
    case 'reset':
      return resetWitness(ground, spec.nodes);
    case 'flaky':
      return delayWitness(ground, spec);
    case 'throttle':
      return throttleWitness(ground, spec);
    case 'split':
    case 'isolate':
    case 'bridge':
    case 'majorities-ring':
    case 'one-way':
      return cutWitness(ground, spec);
    default:
      return assertNever(spec, 'fault');
  }
}

const linkText = ({ from, to }: Link): string => `${from} -> ${to}`;

const maxNamed = 4;

/** Formats a list of links, abbreviated if it is long. */
function listed(links: readonly string[]): string {
  const named = links.slice(0, maxNamed).join(', ');
  return links.length > maxNamed ? `${named} and ${links.length - maxNamed} more` : named;
}

async function cutWitness(ground: FaultTarget, spec: FaultSpec): Promise<Witness> {
  const { control } = ground;
  if (control === undefined) return () => undefined;
  const cut = new Set(linkEffectsOf(spec, ground.nodes).map(linkText));
  const open = (await control.probe(probeMs)).filter((reach) => reach.reached && cut.has(linkText(reach)));
  if (open.length === 0)
    throw new RingraftError('CONFLICT', 'these links are already blocked. Run `kvctl fault heal` first');
  const watched = new Set(open.map(linkText));
  return async () => {
    const reaches = await control.probe(probeMs);
    const left = reaches.filter((reach) => reach.reached && watched.has(linkText(reach)));
    return left.length === 0 ? `messages are blocked: ${listed([...watched])}` : undefined;
  };
}

/** The number of probes per check. At least one message must show the expected delay. */
const delayProbes = 8;

async function delayWitness(ground: FaultTarget, spec: FaultSpec & { kind: 'flaky' }): Promise<Witness> {
  const { control } = ground;
  const links = linkEffectsOf(spec, ground.nodes).map(linkText);
  // TCP retransmits a lost packet after 200 ms at the earliest.
  const expectedMs = Math.max(spec.delayMs, spec.lossShare > 0 ? 150 : 0);
  return async () => {
    for (let probe = 0; probe < delayProbes; probe++) {
      const reaches = (await control?.probe(probeMs)) ?? [];
      const slow = reaches.find((reach) => links.includes(linkText(reach)) && (reach.afterMs ?? 1e9) >= expectedMs);
      if (slow === undefined) continue;
      const took = slow.afterMs === undefined ? 'did not arrive' : `took ${Math.round(slow.afterMs)} ms`;
      return `a message ${linkText(slow)} ${took}`;
    }
    return undefined;
  };
}

async function throttleWitness(ground: FaultTarget, spec: FaultSpec & { kind: 'throttle' }): Promise<Witness> {
  const { control } = ground;
  const links = linkEffectsOf(spec, ground.nodes).map(linkText);
  // The probe is sized to take a quarter of a second, within the limit of one message.
  const bytes = Math.min(512 * 1024, Math.ceil(spec.bytesPerSecond / 4));
  const minMs = (bytes / spec.bytesPerSecond) * 500;
  return async () => {
    const reaches = (await control?.probe(2 * probeMs, bytes)) ?? [];
    const slow = reaches.filter((reach) => links.includes(linkText(reach)) && (reach.afterMs ?? 1e9) >= minMs);
    if (slow.length < links.length) return undefined;
    const took = slow.map(({ afterMs }) => (afterMs === undefined ? 'longer' : `${Math.round(afterMs)} ms`));
    return `${bytes} bytes took ${took.join(' and ')}`;
  };
}

async function resetWitness(ground: FaultTarget, nodes: readonly [string, string]): Promise<Witness> {
  const [from, to] = nodes.map(brokerOf) as [Endpoint, Endpoint];
  return async () => {
    const ended = (await ground.control?.reset([{ from, to }])) ?? 0;
    return ended > 0 ? `reset ${counted(ended, 'connection')} between ${from} and ${to}` : undefined;
  };
}

async function slowConsumerWitness(ground: FaultTarget, node: string): Promise<Witness> {
  const before = ground.dropsOf(node);
  const startedMs = ground.nowMs();
  return () => {
    const { slow, stale, givenUp } = ground.dropsOf(node);
    if (slow > before.slow)
      return `${brokerOf(node)} dropped ${counted(slow - before.slow, 'connection')} of ${node} as too slow`;
    if (stale > before.stale) return `${brokerOf(node)} dropped a connection of ${node} that stopped responding`;
    // If traffic is too low to fill the buffers, the node disconnects before the broker drops it. That counts as
    // evidence only after `slowConsumerGraceMs`.
    const isInGracePeriod = ground.nowMs() - startedMs < slowConsumerGraceMs;
    return isInGracePeriod || givenUp === before.givenUp
      ? undefined
      : `${node} received nothing from ${brokerOf(node)} and disconnected`;
  };
}

async function nodeFaultWitness(
  ground: FaultTarget,
  spec: FaultSpec & { kind: 'disk-full' | 'disk-slow' | 'clock-jump' },
): Promise<Witness> {
  const { node } = spec;
  const disk = diskToFill(ground, spec);
  if (disk !== undefined) return () => (disk.isFull ? `the file system of ${node} is full` : undefined);
  const before = await ground.nodeFaultsSeen(node);
  if (before === undefined) {
    throw new RingraftError(
      'BAD_REQUEST',
      `cannot inject this fault into ${node}: it is not running, or was started without --faults`,
    );
  }
  return async () => {
    const seen = await ground.nodeFaultsSeen(node);
    if (seen === undefined || seen.pid !== before.pid) return undefined;
    switch (spec.kind) {
      case 'disk-full': {
        const refused = seen.refusedWrites - before.refusedWrites;
        return refused > 0 ? `${counted(refused, 'write')} of ${node} failed because the disk is full` : undefined;
      }
      case 'disk-slow': {
        const delayed = seen.delayedWrites - before.delayedWrites;
        return delayed > 0 ? `${counted(delayed, 'write')} of ${node} took ${spec.delayMs} ms longer` : undefined;
      }
      case 'clock-jump': {
        const movedMs = (seen.inForce.clockOffsetMs ?? 0) - (before.inForce.clockOffsetMs ?? 0);
        return movedMs === spec.offsetMs ? `the clock of ${node} has moved by ${movedMs} ms` : undefined;
      }
      default:
        return assertNever(spec, 'fault of a node');
    }
  };
}
