/**
 * Injects a fault, verifies that it has taken effect, and removes it.
 *
 * Invariants:
 * 1. A fault is recorded in the ledger before it is injected, and stays there until it is completely undone. So a heal
 *    after a crash finds it.
 * 2. With `requiresEvidence`, a fault whose effect cannot be observed is undone and reported as an error.
 */
import { assertNever, messageOf, pollUntil, RingraftError } from '../../base/index.js';
import { pluralize } from '../../base/text/index.js';
import { mergeNodeFaults, type NodeFaults } from '../../protocol/node-faults/index.js';
import type { FaultTarget } from './fault-target.js';
import type { LedgerEntry } from './ledger.js';
import { linkEffectsOf } from './plan.js';
import type { SmallDisk } from './small-disk.js';
import { describeFault, type FaultSpec } from './specs.js';
import { brokerOf, type FaultEndpoint, type Link } from './types.js';

const probeTimeoutMs = 1000;
const pollMs = 25;
const exitTimeoutMs = 15_000;
const slowConsumerGraceMs = 10_000;

type ActiveFault = Pick<LedgerEntry, 'id' | 'spec'>;

export type Injection = ActiveFault & {
  readonly description: string;
  /** The observation that shows that the fault is active. Undefined if there is none yet and none was required. */
  readonly evidence: string | undefined;
};

export type InjectOptions = {
  /** How long to look for evidence of the fault. Some faults show only under load. */
  readonly evidenceTimeoutMs: number;
  /** Whether a fault without evidence is removed, with an error. */
  readonly requiresEvidence: boolean;
  /** Stops the search for evidence. */
  readonly signal?: AbortSignal;
};

/**
 * Resolves once there is evidence of the fault, or the search ends. With `requiresEvidence`, rejects with TIMEOUT if there is
 * none.
 */
export async function injectFault(
  target: FaultTarget,
  spec: FaultSpec,
  { evidenceTimeoutMs, requiresEvidence, signal }: InjectOptions,
): Promise<Injection> {
  checkFaultSpec(target, spec);
  const description = describeFault(spec);
  const evidenceCheck = await prepareEvidenceCheck(target, spec);
  const entry = target.ledger.add(spec);
  try {
    await applyFault(target, entry);
    const polling = { clock: target.clock, intervalMs: pollMs, timeoutMs: evidenceTimeoutMs, signal };
    const evidence = (await pollUntil(evidenceCheck, polling)) || undefined;
    if (evidence === undefined && requiresEvidence) throw noEvidenceError(description);
    return { id: entry.id, spec, description, evidence };
  } catch (error) {
    await removeFault(target, entry).catch(() => {});
    throw error;
  }
}

/** Undoes a fault completely. It can be called again after a partial failure. */
export async function removeFault(target: FaultTarget, { id, spec }: ActiveFault): Promise<void> {
  await undoFault(target, id, spec);
  target.ledger.remove(id);
}

/** Removes all active faults. Those that cannot be undone are reported at the end. */
export async function healAll(target: FaultTarget): Promise<readonly LedgerEntry[]> {
  const entries = target.ledger.list();
  const failures: string[] = [];
  for (const entry of [...entries].reverse()) {
    await removeFault(target, entry).catch((error: unknown) => failures.push(`${entry.id}: ${messageOf(error)}`));
  }
  await target.control?.heal();
  if (failures.length > 0)
    throw new RingraftError(
      'UNREACHABLE',
      `cannot heal some faults: ${failures.join('; ')}. They may still be active; run \`kvctl fault heal\` again`,
    );
  return entries;
}

/** Throws BAD_REQUEST if the fault names an unknown node, or needs a topology that this cluster lacks. */
function checkFaultSpec({ nodes, hosts, control }: FaultTarget, spec: FaultSpec): void {
  const nodesWithoutBroker = nodesOf(spec).filter((node) => !hosts.includes(node));
  const unknownNode = (needsBrokerPerNode(spec) ? nodesWithoutBroker : nodesOf(spec)).find(
    (node) => !nodes.includes(node),
  );
  if (unknownNode !== undefined)
    throw new RingraftError('BAD_REQUEST', `node ${unknownNode} not found. The local cluster has ${nodes.join(', ')}`);
  if (needsBrokerPerNode(spec) && (control === undefined || nodesWithoutBroker.length > 0)) {
    const requirement =
      control === undefined
        ? 'a cluster with a nats-server for each node'
        : `a nats-server for ${nodesWithoutBroker.join(', ')}, which an added node gets at the next start`;
    const advice = "In the cluster's directory, run `kvctl down` and `kvctl up --topology clustered`";
    throw new RingraftError('BAD_REQUEST', `${spec.kind} requires ${requirement}. ${advice}`);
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

const processFaultKinds: readonly FaultSpec['kind'][] = ['kill', 'pause'];

const needsBrokerPerNode = ({ kind }: FaultSpec): boolean => !processFaultKinds.includes(kind);

async function applyFault(target: FaultTarget, { id, spec }: ActiveFault): Promise<void> {
  const { processes } = target;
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
      if (diskToFill(target, spec) === undefined) await syncNodeFaults(target, spec.node);
      else diskToFill(target, spec)?.keepFull();
      return;
    case 'reset':
      return;
    default: {
      const effects = linkEffectsOf(spec, target.hosts);
      await target.control?.inject({ id, description: describeFault(spec), effects });
    }
  }
}

async function undoFault(target: FaultTarget, id: string, spec: FaultSpec): Promise<void> {
  const { processes } = target;
  switch (spec.kind) {
    case 'kill':
      await processes.start(spec.node);
      return;
    case 'pause':
      processes.signal(spec.node, 'SIGCONT');
      return;
    case 'broker-restart':
      await waitForExit(target, brokerOf(spec.node));
      await processes.start(brokerOf(spec.node));
      return;
    case 'disk-full':
    case 'disk-slow':
    case 'clock-jump':
      if (diskToFill(target, spec) === undefined) await syncNodeFaults(target, spec.node, id);
      else diskToFill(target, spec)?.removeFiller();
      return;
    case 'reset':
      return;
    default:
      await target.control?.remove(id);
  }
}

/**
 * Returns the file system to fill for a `disk-full` fault. Undefined for other faults, or if the node has to simulate a
 * full disk.
 */
const diskToFill = ({ disks }: FaultTarget, spec: FaultSpec): SmallDisk | undefined =>
  spec.kind === 'disk-full' ? disks?.get(spec.node) : undefined;

/** Sends a node all its simulated faults from the ledger, except the one with the id `endingFaultId`. */
async function syncNodeFaults(target: FaultTarget, node: string, endingFaultId?: string): Promise<void> {
  const activeEntries = target.ledger.list().filter(({ id }) => id !== endingFaultId);
  const simulatedEntries = activeEntries.filter(({ spec }) => diskToFill(target, spec) === undefined);
  const faults = simulatedEntries.flatMap(({ spec }) =>
    'node' in spec && spec.node === node ? nodeFaultsOf(spec) : [],
  );
  await target.setNodeFaults(node, mergeNodeFaults(faults));
}

function nodeFaultsOf(spec: FaultSpec): readonly NodeFaults[] {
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
type EvidenceCheck = () => Promise<string | undefined> | string | undefined;

const noEvidenceError = (description: string): RingraftError =>
  new RingraftError(
    'TIMEOUT',
    `${description}: timed out waiting for it to take effect. Check \`kvctl status\` and \`kvctl fault ls\`, and try again`,
    { happened: 'unknown' },
  );

async function waitForExit(target: FaultTarget, endpoint: FaultEndpoint): Promise<void> {
  const hasEnded = (): boolean => target.processes.runStateOf(endpoint) === 'ended';
  if (!(await pollUntil(hasEnded, { clock: target.clock, intervalMs: pollMs, timeoutMs: exitTimeoutMs })))
    throw noEvidenceError(`stopping ${endpoint}`);
}

/** Prepares the check before the fault is injected, since most checks compare with the earlier state. */
async function prepareEvidenceCheck(target: FaultTarget, spec: FaultSpec): Promise<EvidenceCheck> {
  const { processes } = target;
  const runStateCheck = (endpoint: FaultEndpoint, expectedRunState: string, evidence: string): EvidenceCheck => {
    if (processes.runStateOf(endpoint) === 'ended')
      throw new RingraftError('CONFLICT', `${endpoint} is not running, so the fault was not injected. Start it first`);
    return () => (processes.runStateOf(endpoint) === expectedRunState ? evidence : undefined);
  };
  switch (spec.kind) {
    case 'kill':
      return runStateCheck(spec.node, 'ended', `the process of ${spec.node} has exited`);
    case 'pause':
      return runStateCheck(spec.node, 'stopped', `the process of ${spec.node} is stopped`);
    case 'broker-restart':
      return runStateCheck(brokerOf(spec.node), 'ended', `${brokerOf(spec.node)} has ended`);
    case 'slow-consumer':
      return slowConsumerCheck(target, spec.node);
    case 'disk-full':
    case 'disk-slow':
    case 'clock-jump':
      return nodeFaultCheck(target, spec);
    case 'reset':
      return resetCheck(target, spec.nodes);
    case 'flaky':
      return delayCheck(target, spec);
    case 'throttle':
      return throttleCheck(target, spec);
    case 'split':
    case 'isolate':
    case 'bridge':
    case 'majorities-ring':
    case 'one-way':
      return partitionCheck(target, spec);
    default:
      return assertNever(spec, 'fault');
  }
}

const linkText = ({ from, to }: Link): string => `${from} -> ${to}`;

const maxListedLinks = 4;

/** Formats a list of links, abbreviated if it is long. */
function formatLinks(links: readonly string[]): string {
  const listedLinks = links.slice(0, maxListedLinks).join(', ');
  return links.length > maxListedLinks ? `${listedLinks} and ${links.length - maxListedLinks} more` : listedLinks;
}

async function partitionCheck(target: FaultTarget, spec: FaultSpec): Promise<EvidenceCheck> {
  const { control } = target;
  if (control === undefined) return () => undefined;
  const blockedLinks = new Set(linkEffectsOf(spec, target.hosts).map(linkText));
  const openLinks = (await control.probe(probeTimeoutMs)).filter(
    (result) => result.reached && blockedLinks.has(linkText(result)),
  );
  if (openLinks.length === 0)
    throw new RingraftError('CONFLICT', 'these links are already blocked. Run `kvctl fault heal` first');
  const watchedLinks = new Set(openLinks.map(linkText));
  return async () => {
    const probeResults = await control.probe(probeTimeoutMs);
    const stillOpenLinks = probeResults.filter((result) => result.reached && watchedLinks.has(linkText(result)));
    return stillOpenLinks.length === 0 ? `messages are blocked: ${formatLinks([...watchedLinks])}` : undefined;
  };
}

/** The number of probes per check. At least one message must show the expected delay. */
const delayProbeCount = 8;

async function delayCheck(target: FaultTarget, spec: FaultSpec & { kind: 'flaky' }): Promise<EvidenceCheck> {
  const { control } = target;
  const links = linkEffectsOf(spec, target.hosts).map(linkText);
  // TCP retransmits a lost packet after 200 ms at the earliest.
  const expectedMs = Math.max(spec.delayMs, spec.lossShare > 0 ? 150 : 0);
  return async () => {
    for (let probe = 0; probe < delayProbeCount; probe++) {
      const probeResults = (await control?.probe(probeTimeoutMs)) ?? [];
      const slowProbe = probeResults.find(
        (result) => links.includes(linkText(result)) && (result.afterMs ?? 1e9) >= expectedMs,
      );
      if (slowProbe === undefined) continue;
      const durationText =
        slowProbe.afterMs === undefined ? 'did not arrive' : `took ${Math.round(slowProbe.afterMs)} ms`;
      return `a message ${linkText(slowProbe)} ${durationText}`;
    }
    return undefined;
  };
}

async function throttleCheck(target: FaultTarget, spec: FaultSpec & { kind: 'throttle' }): Promise<EvidenceCheck> {
  const { control } = target;
  const links = linkEffectsOf(spec, target.hosts).map(linkText);
  // The probe is sized to take a quarter of a second, within the limit of one message.
  const bytes = Math.min(512 * 1024, Math.ceil(spec.bytesPerSecond / 4));
  const minMs = (bytes / spec.bytesPerSecond) * 500;
  return async () => {
    const probeResults = (await control?.probe(2 * probeTimeoutMs, bytes)) ?? [];
    const slowProbes = probeResults.filter(
      (result) => links.includes(linkText(result)) && (result.afterMs ?? 1e9) >= minMs,
    );
    if (slowProbes.length < links.length) return undefined;
    const durationText = slowProbes.map(({ afterMs }) =>
      afterMs === undefined ? 'longer' : `${Math.round(afterMs)} ms`,
    );
    return `${bytes} bytes took ${durationText.join(' and ')}`;
  };
}

async function resetCheck(target: FaultTarget, nodes: readonly [string, string]): Promise<EvidenceCheck> {
  const [from, to] = nodes.map(brokerOf) as [FaultEndpoint, FaultEndpoint];
  return async () => {
    const resetCount = (await target.control?.reset([{ from, to }])) ?? 0;
    return resetCount > 0 ? `reset ${pluralize(resetCount, 'connection')} between ${from} and ${to}` : undefined;
  };
}

async function slowConsumerCheck(target: FaultTarget, node: string): Promise<EvidenceCheck> {
  const dropsBefore = target.disconnectCountsOf(node);
  const startedMs = target.clock.nowMs();
  return () => {
    const { slow, stale, givenUp } = target.disconnectCountsOf(node);
    if (slow > dropsBefore.slow)
      return `${brokerOf(node)} dropped ${pluralize(slow - dropsBefore.slow, 'connection')} of ${node} as too slow`;
    if (stale > dropsBefore.stale) return `${brokerOf(node)} dropped a connection of ${node} that stopped responding`;
    // If traffic is too low to fill the buffers, the node disconnects before the broker drops it. That counts as
    // evidence only after `slowConsumerGraceMs`.
    const isInGracePeriod = target.clock.nowMs() - startedMs < slowConsumerGraceMs;
    return isInGracePeriod || givenUp === dropsBefore.givenUp
      ? undefined
      : `${node} received nothing from ${brokerOf(node)} and disconnected`;
  };
}

async function nodeFaultCheck(
  target: FaultTarget,
  spec: FaultSpec & { kind: 'disk-full' | 'disk-slow' | 'clock-jump' },
): Promise<EvidenceCheck> {
  const { node } = spec;
  const disk = diskToFill(target, spec);
  if (disk !== undefined) return () => (disk.isFull ? `the file system of ${node} is full` : undefined);
  const reportBefore = await target.readNodeFaultReport(node);
  if (reportBefore === undefined) {
    throw new RingraftError(
      'BAD_REQUEST',
      `cannot inject this fault into ${node}: it is not running, or was started without --faults`,
    );
  }
  return async () => {
    const report = await target.readNodeFaultReport(node);
    if (report === undefined || report.pid !== reportBefore.pid) return undefined;
    switch (spec.kind) {
      case 'disk-full': {
        const refusedWrites = report.refusedWrites - reportBefore.refusedWrites;
        return refusedWrites > 0
          ? `${pluralize(refusedWrites, 'write')} of ${node} failed because the disk is full`
          : undefined;
      }
      case 'disk-slow': {
        const delayedWrites = report.delayedWrites - reportBefore.delayedWrites;
        return delayedWrites > 0
          ? `${pluralize(delayedWrites, 'write')} of ${node} took ${spec.delayMs} ms longer`
          : undefined;
      }
      case 'clock-jump': {
        const movedMs = (report.inForce.clockOffsetMs ?? 0) - (reportBefore.inForce.clockOffsetMs ?? 0);
        return movedMs === spec.offsetMs ? `the clock of ${node} has moved by ${movedMs} ms` : undefined;
      }
      default:
        return assertNever(spec, 'fault of a node');
    }
  };
}
